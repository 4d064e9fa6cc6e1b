/**
 * Reads and writes a TCP socket without Node's streams, which allocate a buffer for every read and
 * a request for every write.
 */
import { writeSync, writevSync } from 'node:fs';
import { connect, Socket, type SocketConstructorOpts } from 'node:net';
import { MIN_SPARE_BYTES, spareWriters } from './spareWriters.js';

/** By default, a thread's sockets read into this buffer. Zeroing it would make it resident. */
const READ_BUFFER: Uint8Array = new Uint8Array(Buffer.allocUnsafeSlow(512 * 1024).buffer);

/** The socket's file descriptor, or -1 if it is closed or has none, as on Windows. */
export function descriptorOf(socket: Socket): number {
  // A TLS socket reports the descriptor beneath it, and writing there would bypass the encryption.
  if ('encrypted' in socket) return -1;
  const { _handle } = socket as Socket & { readonly _handle?: { readonly fd?: number } | null };
  return _handle?.fd ?? -1;
}

export type ReadingSocket = Socket & Pick<DirectSocket, 'reader'>;

function onRead(socket: ReadingSocket, buffer: Uint8Array, length: number): boolean {
  if (socket.reader === undefined) return socket.push(Buffer.from(buffer.subarray(0, length)));
  socket.reader(buffer, length);
  return true;
}

/**
 * Opens a connection that reads like a `DirectSocket`. It is not one, because Node 20 reports only
 * the sockets of `net.connect` on the diagnostics channel that tracing tools use.
 */
export function connectDirectly(host: string | undefined, port: number): ReadingSocket {
  const callback = (length: number): boolean => onRead(socket, READ_BUFFER, length);
  const onread = { buffer: READ_BUFFER, callback };
  const socket = Object.assign(connect({ host, port, onread }), { reader: undefined });
  return socket;
}

const NEVER_DETACHED = new ArrayBuffer(0);

/**
 * After each read, Node 24.24 asks whether the `buffer` of its target is detached, which throws for
 * shared memory. The read itself does not use that property, so this view has another.
 */
function readTargetOf(bytes: Uint8Array): Uint8Array {
  if (bytes.buffer instanceof ArrayBuffer) return bytes;
  return Object.defineProperty(bytes.subarray(), 'buffer', { value: NEVER_DETACHED });
}

/** A socket over an open descriptor. It is an ordinary stream until `reader` is set. */
export class DirectSocket extends Socket {
  /**
   * Gets the received bytes, which are the first `length` of `buffer`, in place of `data` events.
   * It may modify them, and must copy those that it needs after the call.
   */
  reader: ((buffer: Uint8Array, length: number) => void) | undefined;

  constructor(descriptor: number, buffer = READ_BUFFER) {
    const callback = (length: number): boolean => onRead(this, buffer, length);
    const onread = { buffer: readTargetOf(buffer), callback };
    // Node sets the last three itself, on a copy of this object. If it has to add them, V8 makes
    // new hidden classes for every socket.
    super({
      fd: descriptor,
      allowHalfOpen: true,
      onread,
      emitClose: false,
      autoDestroy: true,
      decodeStrings: false,
    } as SocketConstructorOpts);
  }

  /** Once the other side has ended too, the socket is about to be closed, and needs no shutdown. */
  override _final(callback: (error?: Error | null) => void): void {
    if (this.readableEnded) callback();
    else super._final(callback);
  }
}

/** `writable` is false once the descriptor is closed, when its number may mean another file. */
const isDirect = (socket: Socket, descriptor: number): boolean =>
  descriptor >= 0 && socket.writable && socket.writableLength === 0;

/**
 * Writes `parts` in order with the socket's other writes. They may be reused afterwards: only what
 * the kernel does not take at once is copied. `descriptor` is that of `descriptorOf(socket)`.
 * Returns true if the kernel has all of them. Otherwise `onSent` is called once it has.
 */
export function writeDirectly(
  socket: Socket,
  descriptor: number,
  parts: readonly Uint8Array[],
  onSent?: () => void,
): boolean {
  let written = 0;
  try {
    if (isDirect(socket, descriptor)) written = writevSync(descriptor, parts);
  } catch {
    // The stream waits if the kernel's buffer is full, and reports any other error as usual.
  }
  let rest: Uint8Array[] | undefined;
  for (const part of parts) {
    if (written < part.length) rest = [...(rest ?? []), part.subarray(Math.max(0, written))];
    written -= part.length;
  }
  if (rest !== undefined) writeCopy(socket, rest, onSent);
  return rest === undefined;
}

function writeCopy(socket: Socket, parts: readonly Uint8Array[], onSent?: () => void): void {
  const bytes = parts.reduce((sum, { length }) => sum + length, 0);
  const copy = bytes < MIN_SPARE_BYTES ? undefined : spareWriters.take(bytes);
  for (const part of parts) copy?.data(part);
  socket.write(copy?.frame() ?? Buffer.concat(parts, bytes), (error) => {
    if (error) return;
    if (copy !== undefined) spareWriters.release(copy);
    // Node reports no error for a write that the end of its socket has cancelled.
    if (!socket.destroyed) onSent?.();
  });
}

/** Writes the first `length` bytes without blocking, and returns how many the kernel has taken. */
export type Send = (descriptor: number, bytes: Uint8Array, length: number) => number;

const write: Send = (descriptor, bytes, length) => writeSync(descriptor, bytes, 0, length);

/** `writeDirectly` for the first `length` of some bytes, which needs no view of them. */
export function writeStart(
  socket: Socket,
  descriptor: number,
  bytes: Uint8Array,
  length: number,
  send = write,
): void {
  let written = 0;
  try {
    if (isDirect(socket, descriptor)) written = send(descriptor, bytes, length);
  } catch {
    // As in `writeDirectly`.
  }
  if (written < length) socket.write(Buffer.from(bytes.subarray(written, length)));
}
