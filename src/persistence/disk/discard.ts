/**
 * Gives memory back at once. Node's ciphers write into nothing but buffers of their own, and the
 * collector looks at those only when some 30 MB have come together. A buffer that is transferred to
 * a closed port is detached, and freed with the message that nobody gets (HTML, "message port post
 * message steps"). `ArrayBuffer.prototype.transfer(0)` says the same, but Node 20 lacks it.
 */

const { port1: nowhere } = new MessageChannel();
nowhere.close();

/** Frees the buffer behind `bytes`, which must be theirs alone; all its views are empty then. */
export function discard(bytes: Uint8Array<ArrayBuffer>): void {
  nowhere.postMessage(undefined, [bytes.buffer]);
}
