/** Tells a slow transfer of one large message from a stalled one, for a node's timeouts. */
import type { Socket } from 'node:net';

/**
 * A client must send this much within a timeout, or finish its message. If any byte counted, a
 * trickle could hold a large buffer for ever.
 */
const STEP_BYTES = 16 * 1024;

/** A number that changes while bytes arrive at more than a trickle. */
export function inputSteps(receivedBytes: number): number {
  return Math.floor(receivedBytes / STEP_BYTES);
}

interface Handle {
  readonly fd?: number;
  readonly writeQueueSize?: number;
  readonly bytesWritten?: number;
  /** The TCP handle beneath that of TLS. */
  readonly _parent?: Handle;
}

/**
 * The bytes of the current write that the kernel has not taken yet. Unlike `writableLength`, they
 * decrease before the write is complete.
 */
export function unwrittenBytes(socket: Socket): number {
  return tcpHandleOf(socket)?.writeQueueSize ?? 0;
}

/** The bytes that the kernel has taken from the stream, also of a write that is not complete. */
export function writtenBytes(socket: Socket): number {
  return (tcpHandleOf(socket)?.bytesWritten ?? 0) - unwrittenBytes(socket);
}

/** The size of the TLS records for the current write, until the stream has reported its end. */
export function encryptedBytes(socket: Socket): number | undefined {
  return handleOf(socket)?.writeQueueSize;
}

/** The descriptor of the socket, or of the one beneath its TLS; -1 if there is none. */
export function tcpDescriptorOf(socket: Socket): number {
  return tcpHandleOf(socket)?.fd ?? -1;
}

function handleOf(socket: Socket): Handle | undefined {
  return (socket as Socket & { readonly _handle?: Handle | null })._handle ?? undefined;
}

function tcpHandleOf(socket: Socket): Handle | undefined {
  const handle = handleOf(socket);
  return handle?._parent ?? handle;
}
