/**
 * Accounts for the unfinished message in the receiver of `ws`. That keeps an object for each read
 * and each fragment, and a fragment of one byte keeps its whole read alive. The library limits only
 * the payload and the number of these objects, and has no public access to its receiver.
 */
import type { Socket } from 'node:net';
import type { WebSocket } from 'ws';
import { MIB } from '../../../base/sizes.js';

interface Receiver {
  readonly _bufferedBytes: number;
  readonly _fragments: readonly unknown[];
}

/** An estimate of the objects that hold a read or a fragment. */
const OVERHEAD_BYTES = 256;
/** A message may take twice its limit and this much more, which covers the most fragments. */
const SPARE_BYTES = 4 * MIB;

/** Terminates the socket if its message is so finely divided that it takes too much memory. */
export function watchReceiver(
  socket: WebSocket,
  stream: Socket,
  maxPayloadBytes: number,
  onBuffered: (bytes: number) => void,
): { readonly memoryBytes: number } {
  const receiver = (socket as WebSocket & { readonly _receiver: Receiver })._receiver;
  const held = { memoryBytes: 0 };
  let readBytes = 0;
  socket.on('message', () => {
    readBytes = 0;
  });
  // `ws` has parsed the chunk by the time that this listener gets it.
  stream.on('data', ({ length }: Buffer) => {
    if (socket.readyState !== socket.OPEN) return;
    const fragments = receiver._fragments.length;
    const isUnfinished = receiver._bufferedBytes > 0 || fragments > 0;
    readBytes = isUnfinished ? readBytes + length + OVERHEAD_BYTES : 0;
    const before = held.memoryBytes;
    held.memoryBytes = readBytes + fragments * OVERHEAD_BYTES;
    if (held.memoryBytes > 2 * maxPayloadBytes + SPARE_BYTES) socket.terminate();
    else if (held.memoryBytes > before) onBuffered(held.memoryBytes - before);
  });
  return held;
}
