/** Finds a client that does not finish its command, read its replies or close its side. */
import type { Socket } from 'node:net';
import { inputSteps, unwrittenBytes } from '../../sockets/transferProgress.js';

/** How often a connection must be checked within the frame timeout. */
export const CHECKS_PER_TIMEOUT = 8;

/** The counter of the connections that were closed for this reason. */
export type DropReason = 'closedSlow' | 'closedFrameTimeout' | 'closedUnavailable';

interface Activity {
  /** All bytes that the socket has been given. */
  readonly sentBytes: number;
  /** All commands that have started. */
  readonly commands: number;
  /** Only a part of the next command has arrived. */
  readonly awaitsInput: boolean;
}

export class ProgressCheck {
  /** At the last check: a measure of the input, and of the bytes sent if some were waiting. */
  #progress = 0;
  /** The number of checks in a row without progress while some was due. */
  #idleChecks = 0;

  /** Returns a reason once the client has made no progress for the frame timeout. */
  run(socket: Socket, { sentBytes, commands, awaitsInput }: Activity): DropReason | undefined {
    const isUnread = socket.writableLength > 0;
    // A client that is still sending its pipeline may read only afterwards.
    const progress = isUnread
      ? sentBytes - socket.writableLength - unwrittenBytes(socket) + inputSteps(socket.bytesRead)
      : commands + (awaitsInput && !socket.writableEnded ? inputSteps(socket.bytesRead) : 0);
    const isDue = isUnread || awaitsInput || socket.writableEnded;
    this.#idleChecks = isDue && progress === this.#progress ? this.#idleChecks + 1 : 0;
    this.#progress = progress;
    if (this.#idleChecks < CHECKS_PER_TIMEOUT) return undefined;
    return isUnread ? 'closedSlow' : 'closedFrameTimeout';
  }
}
