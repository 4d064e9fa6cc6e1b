/**
 * Tells whether another thread of this process has exited, without the help of any event loop: the
 * threads of a pool often block between tasks, and a terminated thread runs no more code.
 *
 * A thread opens a `BroadcastChannel` that is named after it. Node closes the channel when the
 * thread has stopped for any reason, and a message to it then has no receiver. Only the channel's
 * private port reports that. Any doubt counts as a running thread.
 */
import { BroadcastChannel, MessageChannel, type MessagePort, threadId } from 'node:worker_threads';

/** Thread numbers are positive, and the process never uses one twice. */
export const THIS_THREAD = threadId + 1;
const MAIN_THREAD = 1;

const channelName = (thread: number): string => `orlop:thread:${thread}`;

let presence: BroadcastChannel | undefined;
let closedPort: MessagePort | undefined;

/** Must precede any use of `THIS_THREAD` in shared memory. */
export function announceThread(): void {
  if (THIS_THREAD === MAIN_THREAD || presence !== undefined) return;
  const channel = new BroadcastChannel(channelName(THIS_THREAD));
  // Without a listener, the messages would stay in the queue.
  channel.onmessage = () => {};
  channel.unref();
  presence = channel;
}

function newClosedPort(): MessagePort {
  const { port1 } = new MessageChannel();
  port1.close();
  return port1;
}

/** Whether a thread that has announced itself has exited. Each call posts a message to it. */
export function hasExited(thread: number): boolean {
  if (thread === MAIN_THREAD || thread === THIS_THREAD) return false;
  closedPort ??= newClosedPort();
  const channel = new BroadcastChannel(channelName(thread));
  const key = Object.getOwnPropertySymbols(channel).find((it) => it.description === 'kHandle');
  if (key === undefined) {
    channel.close();
    return false;
  }
  const port: MessagePort = Reflect.get(channel, key);
  const hasReceiver: unknown = port.postMessage(undefined);
  // After `close`, the port would count as a receiver until the event loop runs. A message to a
  // closed port is destroyed at once, together with the ports that it carries.
  closedPort.postMessage(undefined, [port]);
  return hasReceiver === false;
}
