/**
 * Map-based reference model of the core. The oracle sees every request with its response, in order,
 * and throws on an invalid response. It has no clock and issues no versions: it takes versions from
 * the responses and checks that they increase.
 *
 * After the first eviction any item may be missing, so a response that is valid for an absent key
 * is also accepted, and the oracle then drops the item. A response must fit one of the two cases
 * entirely, so wrong values, decreasing versions and misevaluated conditions are still detected.
 */
import {
  bytesOf,
  FLAG,
  OP,
  type Request,
  type Response,
  STATUS,
  textOf,
} from '../../support/wire.js';

interface Item {
  value: Uint8Array;
  encoding: number;
  version: bigint;
  /** Unix milliseconds, 0 for never. */
  expiryMs: number;
  tombstone: boolean;
  /** Set if the tombstone is a lease. */
  leaseEndMs?: number;
}

/** The result of checking a response against one candidate item, and the key's next state. */
interface CheckResult {
  mismatch: string | undefined;
  after: Item | undefined;
}

/** Longer TTLs are stored rounded up to whole seconds. */
const EXACT_MS = 2 ** 30 - 1 - 10_000;
const VERSION_COUNTER_BITS = 22n;
const TOMBSTONE_GRACE_MS = 24 * 3600 * 1000;

const hex = (bytes: Uint8Array | undefined): string =>
  bytes === undefined
    ? 'nothing'
    : `${bytes.length}:${Buffer.from(bytes.slice(0, 40)).toString('hex')}`;

const same = (a: Uint8Array, b: Uint8Array): boolean => Buffer.compare(a, b) === 0;

const isInt64 = (number: bigint): boolean => BigInt.asIntN(64, number) === number;

/** Parses a value as a canonical signed 64-bit decimal. */
function numberIn({ value, encoding }: Item): bigint | undefined {
  if ((encoding & 0x0f) > 1) return undefined;
  const text = textOf(value) ?? '';
  if (!/^(0|-?[1-9]\d{0,18})$/.test(text)) return undefined;
  return isInt64(BigInt(text)) ? BigInt(text) : undefined;
}

const has = (request: Request, flag: number): boolean => ((request.flags ?? 0) & flag) !== 0;

export class Oracle {
  /** Set after the first eviction; any item may be missing from then on. */
  mayMiss = false;
  /** Set if the data log is on: a DELETE that finds a tombstone logs the removal and frees it. */
  isLogged = false;
  readonly #items = new Map<string, Item>();
  /** The highest version observed per key. */
  readonly #last = new Map<string, bigint>();
  #maxVersion = 0n;
  #latestMs = 0;

  /** The last known version of `key`, or an arbitrary one if it never had any. */
  versionOf(key: string): bigint {
    return this.#items.get(key)?.version ?? this.#last.get(key) ?? 7n;
  }

  /** The keys that a full scan must return unless they were evicted. */
  keys(nowMs: number): string[] {
    return [...this.#items.keys()].filter((key) => this.#present(key, nowMs) !== undefined);
  }

  /** Drops a key that a scan did not return. Throws unless it may have been evicted or expired. */
  forget(key: string): void {
    if (!this.#mayBeGone(this.#items.get(key))) {
      throw new Error(`${key} is missing although nothing was evicted`);
    }
    this.#items.delete(key);
  }

  #present(key: string, nowMs: number): Item | undefined {
    const item = this.#items.get(key);
    if (item === undefined || item.tombstone) return undefined;
    return item.expiryMs !== 0 && item.expiryMs <= nowMs ? undefined : item;
  }

  /** Throws if the response is invalid. */
  check(request: Request, response: Response, nowMs: number): void {
    this.#latestMs = Math.max(this.#latestMs, nowMs);
    if (request.op === OP.CLEAR) this.#clear(response, nowMs);
    else this.#checkKey(request, response, nowMs, textOf(bytesOf(request.key)) ?? '');
  }

  #checkKey(request: Request, response: Response, nowMs: number, key: string): void {
    const stored = this.#items.get(key);
    const candidates = this.#mayBeGone(stored) ? [stored, undefined] : [stored];
    const results = candidates.map((item) =>
      this.#checkCandidate(request, response, nowMs, key, item),
    );
    const match = results.find((result) => result.mismatch === undefined);
    if (match !== undefined) this.#apply(key, match.after);
    else this.#fail(results[0]?.mismatch, request, response, nowMs, stored);
  }

  /**
   * Whether the item may have been evicted, or removed as expired before the clock stepped back.
   */
  #mayBeGone(item: Item | undefined): boolean {
    if (item === undefined) return false;
    return this.mayMiss || (item.expiryMs !== 0 && item.expiryMs <= this.#latestMs);
  }

  #fail(
    mismatch: string | undefined,
    request: Request,
    response: Response,
    nowMs: number,
    stored: Item | undefined,
  ): never {
    const shown = { ...request, value: hex(bytesOf(request.value)), now: nowMs };
    const got = { ...response, value: hex(response.value), body: undefined };
    const print = (data: unknown) =>
      JSON.stringify(data, (_, value) => (typeof value === 'bigint' ? `${value}` : value));
    throw new Error(
      `${mismatch}\n request ${print(shown)}\n response ${print(got)}\n item ${print(stored)}`,
    );
  }

  /**
   * Merges below the clear version are rejected. That version is slightly above every clock reading
   * and version so far.
   */
  #clear(response: Response, nowMs: number): void {
    if (response.status !== STATUS.OK) throw new Error(`clear returned status ${response.status}`);
    this.#items.clear();
    const maxVersionMs = this.#maxVersion >> VERSION_COUNTER_BITS;
    const latestMs = BigInt(Math.max(nowMs, this.#latestMs));
    this.#maxVersion =
      ((maxVersionMs > latestMs ? maxVersionMs : latestMs) + 8n) << VERSION_COUNTER_BITS;
  }

  #apply(key: string, after: Item | undefined): void {
    if (after === undefined) {
      this.#items.delete(key);
      return;
    }
    this.#items.set(key, after);
    if (after.version > (this.#last.get(key) ?? 0n)) this.#last.set(key, after.version);
    if (after.version > this.#maxVersion) this.#maxVersion = after.version;
  }

  #checkCandidate(
    request: Request,
    response: Response,
    nowMs: number,
    key: string,
    stored: Item | undefined,
  ): CheckResult {
    const expired = stored !== undefined && stored.expiryMs !== 0 && stored.expiryMs <= nowMs;
    const item = stored === undefined || stored.tombstone || expired ? undefined : stored;
    const checker = new ResponseChecker(request, response, nowMs, this.#last.get(key) ?? 0n);
    switch (request.op) {
      case OP.GET:
        return checker.get(item, stored);
      case OP.SET:
        return checker.set(item, stored);
      case OP.DELETE: {
        const isFreed = (this.isLogged && stored?.tombstone) || stored?.leaseEndMs !== undefined;
        return checker.delete(item, isFreed ? undefined : stored);
      }
      case OP.LEASE:
        return checker.lease(item, stored);
      case OP.FILL:
        return checker.fill(expired ? undefined : stored, stored);
      case OP.TOUCH:
        return checker.touch(item, stored);
      case OP.INCR:
        return checker.incr(item, stored);
      case OP.MERGE:
        return checker.merge(expired ? undefined : stored, stored, this.#maxVersion);
      default:
        throw new Error(`the oracle does not support opcode ${request.op}`);
    }
  }
}

class ResponseChecker {
  readonly #request: Request;
  readonly #response: Response;
  readonly #nowMs: number;
  readonly #last: bigint;

  constructor(request: Request, response: Response, nowMs: number, last: bigint) {
    this.#request = request;
    this.#response = response;
    this.#nowMs = nowMs;
    this.#last = last;
  }

  #status(status: number): string | undefined {
    if (this.#response.status === status) return undefined;
    return `status ${this.#response.status} instead of ${status}`;
  }

  #noValue(): string | undefined {
    return this.#response.value === undefined ? undefined : 'unexpected value';
  }

  #value(item: Item): string | undefined {
    const { value, encoding } = this.#response;
    if (value === undefined) return `no value instead of ${hex(item.value)}`;
    if (!same(value, item.value)) return `value ${hex(value)} instead of ${hex(item.value)}`;
    return encoding === item.encoding ? undefined : `encoding ${encoding}, not ${item.encoding}`;
  }

  #old(item: Item | undefined): string | undefined {
    if (!has(this.#request, FLAG.RETURN_OLD) || item === undefined) return this.#noValue();
    return this.#value(item);
  }

  #ttl(expiryMs: number): string | undefined {
    const expected = expiryMs === 0 ? undefined : expiryMs - this.#nowMs;
    const { ttlMs } = this.#response;
    if (ttlMs === expected) return undefined;
    return `TTL ${ttlMs} instead of ${expected}`;
  }

  /** A new version must exceed all earlier versions of the key and must not be behind the clock. */
  #newVersion(): string | undefined {
    const { version } = this.#response;
    if (version === undefined) return 'no version';
    if (version <= this.#last) return `version ${version} is not above ${this.#last}`;
    if (version < BigInt(this.#nowMs) << VERSION_COUNTER_BITS) return `${version} is in the past`;
    return undefined;
  }

  #current(item: Item): string | undefined {
    if (this.#response.version === item.version) return undefined;
    return `version ${this.#response.version} instead of ${item.version}`;
  }

  /** The requested expiry. Distant ones are rounded up, so the response may report a later one. */
  #requestedExpiry(): number {
    const { ttlMs, expiryMs } = this.#request;
    if (ttlMs === undefined && expiryMs === undefined) return 0;
    const exact = ttlMs === undefined ? Number(expiryMs) : this.#nowMs + Number(ttlMs);
    if (exact - this.#nowMs < EXACT_MS) return exact;
    const reported = this.#nowMs + (this.#response.ttlMs ?? 0);
    return reported >= exact && reported < exact + 1000 ? reported : exact;
  }

  /**
   * The expiry as stored. It is an offset from the version's timestamp, and offset 0 means no
   * expiry, so an expiry in that same millisecond moves one millisecond later.
   */
  #storedExpiry(expiryMs: number, version = this.#response.version ?? 0n): number {
    const versionMs = Number(version >> VERSION_COUNTER_BITS);
    return expiryMs !== 0 && expiryMs === versionMs ? expiryMs + 1 : expiryMs;
  }

  #newItem(value: Uint8Array, encoding: number, expiryMs: number): Item {
    const version = this.#response.version ?? 0n;
    return { value, encoding, version, expiryMs, tombstone: false };
  }

  get(item: Item | undefined, stored: Item | undefined): CheckResult {
    if (item === undefined) {
      return { mismatch: this.#status(STATUS.NOT_FOUND) ?? this.#noValue(), after: stored };
    }
    const meta = has(this.#request, FLAG.WITH_META)
      ? (this.#current(item) ?? this.#ttl(item.expiryMs))
      : undefined;
    const body = has(this.#request, FLAG.NO_VALUE) ? this.#noValue() : this.#value(item);
    return { mismatch: this.#status(STATUS.OK) ?? meta ?? body, after: stored };
  }

  /** Checks a failed version condition. Returns undefined if there is none or if it holds. */
  #compare(item: Item | undefined, stored: Item | undefined): CheckResult | undefined {
    const { version } = this.#request;
    if (version === undefined || item?.version === version) return undefined;
    if (item === undefined) return { mismatch: this.#status(STATUS.NOT_FOUND), after: stored };
    const mismatch =
      this.#status(STATUS.VERSION_MISMATCH) ?? this.#current(item) ?? this.#old(item);
    return { mismatch, after: stored };
  }

  set(item: Item | undefined, stored: Item | undefined): CheckResult {
    const rejected = this.#compare(item, stored);
    if (rejected !== undefined) return rejected;
    if (has(this.#request, FLAG.IF_PRESENT) && item === undefined) {
      return { mismatch: this.#status(STATUS.NOT_FOUND), after: stored };
    }
    if (has(this.#request, FLAG.IF_ABSENT) && item !== undefined) {
      return { mismatch: this.#status(STATUS.EXISTS) ?? this.#old(item), after: stored };
    }
    const expected = has(this.#request, FLAG.KEEP_TTL)
      ? (item?.expiryMs ?? 0)
      : this.#requestedExpiry();
    const kept = this.#storedExpiry(expected);
    const mismatch =
      this.#status(STATUS.OK) ?? this.#newVersion() ?? this.#ttl(kept) ?? this.#old(item);
    const value = bytesOf(this.#request.value);
    return { mismatch, after: this.#newItem(value, this.#request.encoding ?? 0, kept) };
  }

  delete(item: Item | undefined, stored: Item | undefined): CheckResult {
    if (item === undefined) {
      const mismatch = this.#status(STATUS.NOT_FOUND) ?? this.#noValue();
      return { mismatch, after: stored };
    }
    const rejected = this.#compare(item, stored);
    if (rejected !== undefined) return rejected;
    return { mismatch: this.#status(STATUS.OK) ?? this.#old(item), after: undefined };
  }

  touch(item: Item | undefined, stored: Item | undefined): CheckResult {
    if (item === undefined) {
      return { mismatch: this.#status(STATUS.NOT_FOUND), after: stored };
    }
    const rejected = this.#compare(item, stored);
    if (rejected !== undefined) return rejected;
    const expiryMs = this.#storedExpiry(this.#requestedExpiry());
    const mismatch = this.#status(STATUS.OK) ?? this.#newVersion() ?? this.#ttl(expiryMs);
    return { mismatch, after: this.#newItem(item.value, item.encoding, expiryMs) };
  }

  incr(item: Item | undefined, stored: Item | undefined): CheckResult {
    if (item === undefined && has(this.#request, FLAG.IF_PRESENT)) {
      return { mismatch: this.#status(STATUS.NOT_FOUND), after: stored };
    }
    const start = item === undefined ? (this.#request.initial ?? 0n) : numberIn(item);
    if (start === undefined) {
      return { mismatch: this.#status(STATUS.NOT_A_NUMBER), after: stored };
    }
    const sum = start + (this.#request.delta ?? 1n);
    if (!isInt64(sum)) {
      return { mismatch: this.#status(STATUS.OVERFLOW), after: stored };
    }
    const expiryMs = this.#storedExpiry(
      item === undefined ? this.#requestedExpiry() : item.expiryMs,
    );
    const created = this.#newItem(bytesOf(String(sum)), 1, expiryMs);
    const mismatch =
      this.#status(STATUS.OK) ?? this.#newVersion() ?? this.#ttl(expiryMs) ?? this.#value(created);
    return { mismatch, after: created };
  }

  lease(item: Item | undefined, stored: Item | undefined): CheckResult {
    if (item !== undefined && item.version !== this.#request.version) {
      const meta = this.#current(item) ?? this.#ttl(item.expiryMs);
      return { mismatch: this.#status(STATUS.OK) ?? meta ?? this.#value(item), after: stored };
    }
    if (item === undefined && has(this.#request, FLAG.IF_PRESENT))
      return { mismatch: this.#status(STATUS.NOT_FOUND), after: stored };
    if (stored?.leaseEndMs !== undefined && stored.leaseEndMs > this.#nowMs) {
      const meta = this.#current(stored) ?? this.#ttl(stored.leaseEndMs);
      return { mismatch: this.#status(STATUS.EXISTS) ?? meta ?? this.#noValue(), after: stored };
    }
    const leaseEndMs = this.#requestedExpiry();
    const mismatch =
      this.#status(STATUS.OK) ?? this.#newVersion() ?? this.#ttl(leaseEndMs) ?? this.#noValue();
    const created = this.#newItem(bytesOf(''), 0, leaseEndMs + TOMBSTONE_GRACE_MS);
    return { mismatch, after: { ...created, tombstone: true, leaseEndMs } };
  }

  /** A release leaves a tombstone that has already expired. */
  fill(existing: Item | undefined, stored: Item | undefined): CheckResult {
    if (existing?.leaseEndMs === undefined || existing.version !== this.#request.version)
      return { mismatch: this.#status(STATUS.NOT_FOUND), after: stored };
    const { value, encoding = 0, ttlMs } = this.#request;
    const version = existing.version + 1n;
    const tombstone = has(this.#request, FLAG.NO_VALUE);
    if (tombstone && ttlMs !== undefined) {
      const leaseEndMs = this.#requestedExpiry();
      const renewed = { ...existing, leaseEndMs, expiryMs: leaseEndMs + TOMBSTONE_GRACE_MS };
      return { mismatch: this.#status(STATUS.OK), after: renewed };
    }
    const expiryMs = this.#storedExpiry(tombstone ? this.#nowMs : this.#requestedExpiry(), version);
    const after = { value: bytesOf(value), encoding, version, expiryMs, tombstone };
    return { mismatch: this.#status(STATUS.OK), after };
  }

  /**
   * Against an existing item the higher version wins. For an absent key the record may be older
   * than a removed item, so it must be accepted only if it is above every version seen.
   */
  merge(existing: Item | undefined, stored: Item | undefined, maxVersion: bigint): CheckResult {
    const version = this.#request.version ?? 0n;
    const created: Item = {
      value: bytesOf(this.#request.value),
      encoding: this.#request.encoding ?? 0,
      version,
      expiryMs: this.#storedExpiry(Number(this.#request.expiryMs ?? 0), version),
      tombstone: has(this.#request, FLAG.TOMBSTONE),
    };
    const { status } = this.#response;
    const accepted = { mismatch: this.#status(STATUS.OK), after: created };
    const rejected = { mismatch: this.#status(STATUS.EXISTS), after: stored };
    if (existing !== undefined) return version > existing.version ? accepted : rejected;
    return version > maxVersion || status === STATUS.OK ? accepted : rejected;
  }
}
