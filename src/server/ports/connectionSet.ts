/** The open connections of one protocol on one thread, which its server extends. */
import type { Socket } from 'node:net';
import { ConditionalTimer } from '../../base/conditionalTimer.js';
import { SlotTable } from '../../base/slotTable.js';
import type { ProtocolHost } from './protocolServer.js';

export interface ProtocolConnection {
  /** True when every request that it has accepted has been answered. */
  readonly isIdle: boolean;
  /** Called periodically, to apply the protocol's rule for a connection that makes no progress. */
  check(): void;
  /** Closes it after the responses to the requests that have started. */
  close(): void;
}

export class ConnectionSet {
  readonly #connections = new SlotTable<ProtocolConnection>();
  readonly #timer: ConditionalTimer;

  constructor(host: ProtocolHost, checkPeriodMs: number) {
    const isNeeded = (): boolean => this.#connections.size > 0;
    const check = (): void => host.guard(() => this.check());
    this.#timer = new ConditionalTimer(host.timers, checkPeriodMs, isNeeded, check);
  }

  get isIdle(): boolean {
    return [...this.#connections].every(({ isIdle }) => isIdle);
  }

  close(): void {
    for (const connection of this.#connections) connection.close();
  }

  /** Keeps the connection until its socket has closed. */
  protected add(connection: ProtocolConnection, socket: Socket): void {
    const slot = this.#connections.add(connection);
    socket.once('close', () => this.#connections.delete(slot));
    this.#timer.start();
  }

  /** Runs only while there are connections. An exception fails the thread. */
  protected check(): void {
    for (const connection of this.#connections) connection.check();
  }
}
