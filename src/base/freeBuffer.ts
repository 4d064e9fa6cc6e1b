const { port1: closedPort } = new MessageChannel();
closedPort.close();

/**
 * Frees a buffer at once, so nothing may use a view of it afterwards. V8 would let about 30 MB of
 * dead buffers accumulate before it collects them.
 *
 * A buffer transferred to a closed port is detached and freed with the undelivered message (HTML,
 * "message port post message steps"). `ArrayBuffer.prototype.transfer(0)` would do the same, but
 * Node 20 lacks it.
 */
export function freeBuffer(buffer: ArrayBuffer): void {
  closedPort.postMessage(undefined, [buffer]);
}
