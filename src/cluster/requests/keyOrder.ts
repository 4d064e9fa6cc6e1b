/**
 * Keeps one session's requests for the same key in order while some of them wait for other nodes.
 * The executor runs a session's local requests in order, but a request that is forwarded or reads
 * other owners leaves that queue. Such a request holds its key, as with a FIFO readers-writer lock:
 * reads run together, a write runs alone, and requests for other keys are not delayed.
 *
 * Keys are identified by a hash. A collision only orders two keys that did not need it.
 */
import { invariant } from '../../base/invariant.js';

export interface KeyClaim {
  readonly keyHash: number;
  readonly isRead: boolean;
  /**
   * Requests that were to run here and are routed again are older than all that wait. So they get
   * `Session.reroutes`, and precede those with a lower number. The default is 0.
   */
  readonly precedence?: number;
}

export interface OrderedRequest<T> extends KeyClaim {
  /** The next request that waits for the same key. Only `KeyOrder` uses it. */
  next: T | undefined;
  /** While it was queued, another node executed an earlier write. Set when it gets the key. */
  followsRemoteWrite: boolean;
}

interface KeyLock<T> {
  readers: number;
  hasWriter: boolean;
  first: T | undefined;
  last: T | undefined;
  /** The last request that was queued when another node executed a write of this key. */
  lastBehindRemote: T | undefined;
  /** The highest precedence so far, and the last queued request that has it if it is above 0. */
  precedence: number;
  lastPreceding: T | undefined;
  /** Set while waiting requests are being started, which can release the lock again at once. */
  isStarting: boolean;
}

const FNV_OFFSET_BASIS = 0x811c9dc5;
const FNV_PRIME = 0x01000193;

/** FNV-1a of `bytes[at, end)`, cut to 30 bits so that V8 does not allocate a number for it. */
export function hashKey(bytes: Uint8Array, at: number, end: number): number {
  let hash = FNV_OFFSET_BASIS | 0;
  for (let n = at; n < end; n++) hash = Math.imul(hash ^ (bytes[n] as number), FNV_PRIME);
  return (hash ^ (hash >>> 15)) & 0x3fffffff;
}

function isCompatible(lock: KeyLock<unknown>, isRead: boolean): boolean {
  return !lock.hasWriter && (isRead || lock.readers === 0);
}

const precedenceOf = (claim: KeyClaim | undefined): number => claim?.precedence ?? 0;

/** Without `previous`, the request becomes the first. */
function insertAfter<T extends OrderedRequest<T>>(
  lock: KeyLock<T>,
  previous: T | undefined,
  request: T,
): void {
  request.next = previous === undefined ? lock.first : previous.next;
  if (previous === undefined) lock.first = request;
  else previous.next = request;
  if (request.next === undefined) lock.last = request;
}

export class KeyOrder<T extends OrderedRequest<T>> {
  /** The number of large writes that have released their key but still wait for replicas. */
  unacknowledged = 0;
  readonly #locks = new Map<number, KeyLock<T>>();
  readonly #start: (request: T) => void;

  /** `start` is called for a request that has waited, and now holds its key. */
  constructor(start: (request: T) => void) {
    this.#start = start;
  }

  /** True when no request holds a key, waits for one or is counted as unacknowledged. */
  get idle(): boolean {
    return this.#locks.size === 0 && this.unacknowledged === 0;
  }

  /** Whether a new request has to wait for earlier ones. */
  mustWait(keyHash: number, isRead: boolean): boolean {
    const lock = this.#locks.get(keyHash);
    return lock !== undefined && (lock.first !== undefined || !isCompatible(lock, isRead));
  }

  /** Takes the key for a request that does not have to wait. */
  acquire(request: KeyClaim): void {
    const lock = this.#lockOf(request);
    lock.precedence = Math.max(lock.precedence, precedenceOf(request));
    if (request.isRead) lock.readers++;
    else lock.hasWriter = true;
  }

  /** Queues a request for which `mustWait` returned true. */
  enqueue(request: T): void {
    const lock = this.#lockOf(request);
    const precedence = precedenceOf(request);
    if (precedence === 0) insertAfter(lock, lock.last, request);
    else {
      insertAfter(lock, precedence === lock.precedence ? lock.lastPreceding : undefined, request);
      lock.precedence = precedence;
      lock.lastPreceding = request;
    }
  }

  /** Whether a request that was routed again together with this one has had to wait for its key. */
  hasPredecessor(request: T): boolean {
    const precedence = precedenceOf(request);
    return precedence > 0 && this.#locks.get(request.keyHash)?.precedence === precedence;
  }

  /** Whether a request holds a key for which an older one is queued. */
  mustYield(request: T): boolean {
    return precedenceOf(this.#locks.get(request.keyHash)?.first) > precedenceOf(request);
  }

  /** Releases the key of such a request, and queues it right behind the older ones. */
  yield(request: T): void {
    const lock = this.#lockOf(request);
    let previous = lock.first;
    while (precedenceOf(previous?.next) > precedenceOf(request)) previous = previous?.next;
    insertAfter(lock, previous, request);
    this.release(request);
  }

  /** Queues a request ahead of all others. The caller holds its key, and releases it next. */
  enqueueFirst(request: T): void {
    const lock = this.#lockOf(request);
    invariant(lock.hasWriter || lock.readers > 0, 'a retry is queued while its key is held');
    insertAfter(lock, undefined, request);
  }

  /** Records that another node has executed a request that still holds its key. */
  markRemote(request: KeyClaim): void {
    const lock = this.#lockOf(request);
    if (!request.isRead) lock.lastBehindRemote = lock.last;
  }

  /** Releases a request's key, and starts the requests that can now run. */
  release(request: KeyClaim): void {
    const lock = this.#lockOf(request);
    invariant(request.isRead ? lock.readers > 0 : lock.hasWriter, 'only a held key is released');
    if (request.isRead) lock.readers--;
    else lock.hasWriter = false;
    if (lock.isStarting) return;
    lock.isStarting = true;
    for (let next = lock.first; next && isCompatible(lock, next.isRead); next = lock.first) {
      lock.first = next.next;
      if (lock.first === undefined) lock.last = undefined;
      next.next = undefined;
      next.followsRemoteWrite = lock.lastBehindRemote !== undefined;
      if (next === lock.lastBehindRemote) lock.lastBehindRemote = undefined;
      if (next === lock.lastPreceding) lock.lastPreceding = undefined;
      this.acquire(next);
      this.#start(next);
    }
    lock.isStarting = false;
    if (lock.readers === 0 && !lock.hasWriter) this.#locks.delete(request.keyHash);
  }

  #lockOf({ keyHash }: KeyClaim): KeyLock<T> {
    let lock = this.#locks.get(keyHash);
    if (lock === undefined) {
      lock = {
        readers: 0,
        hasWriter: false,
        first: undefined,
        last: undefined,
        lastBehindRemote: undefined,
        precedence: 0,
        lastPreceding: undefined,
        isStarting: false,
      };
      this.#locks.set(keyHash, lock);
    }
    return lock;
  }
}
