/**
 * Node's exit joins all threads. That includes one that is stuck, and one in `getaddrinfo`, which
 * cannot be cancelled and waits 10 to 30 s for a resolver that does not answer.
 */
import { loadNativeFunction } from './ffi.js';

/** Ends the process at once, without further `exit` listeners. Without koffi, it returns. */
export function exitWithoutThreads(code: number): void {
  loadNativeFunction('void _exit(int)')?.(code);
}

/** Whether this thread waits for the system's resolver. */
export function isResolvingName(): boolean {
  const { getActiveResourcesInfo } = process as { getActiveResourcesInfo?(): string[] };
  return getActiveResourcesInfo?.().includes('GetAddrInfoReqWrap') === true;
}
