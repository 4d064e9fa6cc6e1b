/** The limits and system calls with which `NativeSocket` bounds the buffers of uWebSockets.js. */
import { loadNativeFunction } from '../../../base/ffi.js';
import { ignore } from '../../../base/ignore.js';
import { MIB } from '../../../base/sizes.js';
import { type Limits, maxUnreadBytes } from '../../../pipeline/sessions/limits.js';
import type { SocketBuffers } from './nativeSocket.js';

/** The buffers get this share of the thread's budget for connections, up to a maximum. */
const BUDGET_SHARE = 1 / 4;
const MAX_BUDGET_BYTES = 64 * MIB;

const MADV_DONTNEED = 4;
const MADV_NOHUGEPAGE = 15;
const HUGE_PAGE_BYTES = 2 * MIB;

const roundDown = (value: number, unit: number): number => value - (value % unit);
const roundUp = (value: number, unit: number): number => roundDown(value + unit - 1, unit);

/** The whole pages among the bytes read as zeros afterwards. Only Linux frees them at once. */
function loadDiscard(): SocketBuffers['discard'] {
  if (process.platform !== 'linux') return ignore;
  const madvise = loadNativeFunction('int madvise(uintptr_t at, size_t bytes, int advice)');
  const memmove = loadNativeFunction('uintptr_t memmove(void *to, void *from, size_t bytes)');
  const pageBytes = loadNativeFunction('int getpagesize()')?.();
  if (madvise === undefined || memmove === undefined || pageBytes === undefined) return ignore;
  return (bytes) => {
    // It moves nothing, and returns the address.
    const at = Number(memmove(bytes, bytes, 0));
    const end = at + bytes.length;
    const from = roundUp(at, pageBytes);
    const to = roundDown(end, pageBytes);
    if (from >= to) return;
    madvise(from, to - from, MADV_DONTNEED);
    // Where huge pages are always on, the kernel would fill the gap again to form one.
    const hugeAt = roundDown(at, HUGE_PAGE_BYTES);
    madvise(hugeAt, roundUp(end, HUGE_PAGE_BYTES) - hugeAt, MADV_NOHUGEPAGE);
  };
}

export function createSocketBuffers(limits: Limits): SocketBuffers {
  const connectionBytes = limits.budget?.connectionBytes ?? Number.POSITIVE_INFINITY;
  return {
    spareBytes: Math.min(MAX_BUDGET_BYTES, BUDGET_SHARE * connectionBytes),
    maxBufferedBytes: maxUnreadBytes(limits),
    discard: loadDiscard(),
  };
}
