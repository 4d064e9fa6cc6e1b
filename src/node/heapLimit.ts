/**
 * Tells the main thread that an I/O thread has reached its heap limit, before anything has ended.
 *
 * Node's own handler terminates the thread with 16 MiB of extra heap. That aborts the process if
 * the thread has uWebSockets.js sockets, or if it needs more before it can be interrupted. V8 calls
 * only the handler that was added last, so this one replaces it. koffi runs the handler on the main
 * thread, while the I/O thread waits inside the garbage collector.
 */
import {
  addressOfSymbol,
  loadNativeFunction,
  type NativeCallback,
  registerCallback,
} from '../base/ffi.js';

/** `v8::Isolate::GetCurrent()` */
const GET_ISOLATE = 'uintptr_t _ZN2v87Isolate10GetCurrentEv()';
/** `isolate->AddNearHeapLimitCallback(handler, data)` */
const ADD_HANDLER =
  'void _ZN2v87Isolate24AddNearHeapLimitCallbackEPFmPvmmES1_(uintptr_t, uintptr_t, uintptr_t)';

/**
 * On the main thread: creates the handler of one I/O thread, unless koffi or V8's symbols are
 * missing. The thread continues with twice its limit, so that it can finish its current work and
 * close its sockets. If it exhausts that too, it sleeps for good instead of aborting the process.
 */
export function createHeapLimitHandler(
  onLimit: (limitBytes: number) => void,
): NativeCallback | undefined {
  const addHandler = loadNativeFunction(ADD_HANDLER);
  const pause = addressOfSymbol('pause');
  if (addHandler === undefined || pause === undefined) return undefined;
  return registerCallback('size_t', ['uintptr_t', 'size_t', 'size_t'], (isolate, limitBytes) => {
    addHandler(isolate, pause, 0);
    onLimit(limitBytes);
    return 2 * limitBytes;
  });
}

/** On the I/O thread: installs the handler with this address. */
export function installHeapLimitHandler(address: bigint): void {
  const isolate = loadNativeFunction(GET_ISOLATE)?.();
  if (isolate !== undefined) loadNativeFunction(ADD_HANDLER)?.(isolate, address, isolate);
}
