/**
 * Keeps a node without a data directory from granting a lock that is still held. When all voters of
 * a shard restart, they found a new generation of it, which knows nothing of the old one's locks.
 *
 * - The node notes each lease in a small file before the grant is acknowledged. The next process on
 *   its port withholds those locks until their leases end, and grants higher tokens than they had.
 * - The earlier process may have had another disk, as in a container that was replaced. So a node
 *   that finds no file grants no lock in a *grace period*, as an NFS server does after a restart.
 *   Nor does one that cannot use its file, or that other machines can reach, since its predecessor
 *   may have run on one of them.
 * - A node that cannot use its file grants no lease that would outlast the next grace period.
 *
 * The file has a line for each grant, renewal and release, and the last line of a lock counts. It
 * holds digests in place of names and owners. Its first line says since when it has all leases.
 */
import { createHash } from 'node:crypto';
import type { Clock } from '../base/clock.js';
import { messageOf } from '../base/errors.js';
import type { Logger } from '../base/logger.js';
import { memoize } from '../base/memoize.js';
import { LOCK_GRACE_MS } from '../protocol/lock.js';

/** All methods throw on an I/O error. */
export interface LeaseFiles {
  readonly ownPort: number;
  /** The file of this machine's node on a port; empty if there is none. */
  read(port: number): string;
  append(text: string): void;
  replace(text: string): void;
}

export interface LeaseLedgerDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly files: LeaseFiles;
  /** Whether clients on other machines can connect. */
  readonly isExposed: boolean;
  /** Whether the lack of a file is known to mean that no lock has been granted. */
  readonly isFirstStart: boolean;
  /** The ports of the other members. Any of them may have led the shard of a lock. */
  readonly peerPorts: () => readonly number[];
}

/** The key and the owner are Latin-1 strings, and the times are Unix milliseconds. */
export interface Lease {
  readonly key: string;
  readonly owner: string;
  /** Of its shard. */
  readonly generation: number;
  /** The time in its fencing token, or a later one. */
  readonly wallMs: number;
  /** 0 once the lock is free. */
  readonly endMs: number;
}

const LINE = /^([\w-]+) ([\w-]+) (\d+) (\d+) (\d+)\n/gm;
const FIRST_LINE = /^- - (\d+) /;
/** The file is rewritten after this many new lines, and one more for each lease. */
const MIN_REWRITE_LINES = 4096;
/** A token adds its log index to the time, which is less than this for 4 * 10^9 entries. */
const TOKEN_MARGIN_MS = 1_000;

/** The grant and the release of a lock each need the digests of its key and owner. */
const digestOf = memoize((text) =>
  createHash('sha256').update(text, 'latin1').digest('base64url').slice(0, 16),
);
const lineOf = ({ key, owner, generation, wallMs, endMs }: Lease): string =>
  `${key} ${owner} ${generation} ${wallMs} ${endMs}\n`;

export class LeaseLedger {
  readonly #deps: LeaseLedgerDeps;
  /** By the digest of the key. Their keys and owners are digests too. */
  readonly #leases = new Map<string, Lease>();
  readonly #readPorts = new Set<number>();
  /** The latest time in any token that the files have had. */
  #wallMs = 0;
  #minWallMs = 0;
  /** The leases from before this Unix time may be missing. */
  #completeSinceMs: number;
  /** The lines that may be appended before the next rewrite. */
  #spareLines = 0;
  #isWritable = false;
  #hasFailed = false;
  #hasLoggedGrace = false;

  constructor(deps: LeaseLedgerDeps) {
    this.#deps = deps;
    this.#completeSinceMs = Math.ceil(deps.clock.nowMs());
  }

  /** The lowest time for a new token, even if the clock has been set back since the restart. */
  get minWallMs(): number {
    return this.#minWallMs;
  }

  /** Whether an earlier generation than this one may have granted a lock that is still held. */
  mayBeHeld(key: string, generation: number): boolean {
    this.#load();
    if (this.#isInGrace(generation)) return true;
    const lease = this.#leases.get(digestOf(key));
    return !!lease && lease.generation !== generation && lease.endMs > this.#deps.clock.nowMs();
  }

  /** Whether a lease would reach the file. After a failure, it tries the file again. */
  canRecord(): boolean {
    this.#load();
    if (!this.#isWritable) this.#rewrite();
    return this.#isWritable;
  }

  #isInGrace(generation: number): boolean {
    const { clock, log, isExposed } = this.#deps;
    const isComplete = clock.nowMs() >= this.#completeSinceMs + LOCK_GRACE_MS;
    if (isComplete && !isExposed && !this.#hasFailed) return false;
    const ageMs = clock.nowMs() - generation;
    // A clock that has been set far back must not withhold all locks for that long.
    if (Math.abs(ageMs) >= LOCK_GRACE_MS) return false;
    const message = 'granting no locks yet: without --data-dir, earlier ones may still be held';
    if (!this.#hasLoggedGrace) log.warn({ forMs: Math.ceil(LOCK_GRACE_MS - ageMs) }, message);
    this.#hasLoggedGrace = true;
    return true;
  }

  /** Ends a lease of an earlier generation, if it has that owner or none is given. */
  forget(key: string, generation: number, owner?: string): void {
    this.#load();
    const lease = this.#leases.size > 0 ? this.#leases.get(digestOf(key)) : undefined;
    if (lease === undefined || lease.generation === generation) return;
    if (owner === undefined || digestOf(owner) === lease.owner) this.#put({ ...lease, endMs: 0 });
  }

  record(lease: Lease): void {
    this.#load();
    this.#put({ ...lease, key: digestOf(lease.key), owner: digestOf(lease.owner) });
  }

  #put(lease: Lease): void {
    this.#wallMs = Math.max(this.#wallMs, lease.wallMs);
    if (lease.endMs === 0) this.#leases.delete(lease.key);
    else this.#leases.set(lease.key, lease);
    const append = (): void => this.#deps.files.append(lineOf(lease));
    // After a failure, the folder may be missing, or the last line be incomplete.
    if (this.#spareLines-- <= 0 || (this.#isWritable && !this.#attempt(append))) this.#rewrite();
  }

  /** The files are read at their first use, so a plain cache touches none. */
  #load(): void {
    const { files, peerPorts } = this.#deps;
    const ports = [files.ownPort, ...peerPorts()].filter((port) => !this.#readPorts.has(port));
    for (const port of ports) {
      this.#readPorts.add(port);
      this.#attempt(() => {
        const text = files.read(port);
        if (port === files.ownPort) this.#completeSinceMs = this.#completeSinceIn(text);
        this.#merge(text);
      });
    }
    // This also shows whether the earlier process could write its file.
    if (ports.length > 0) this.#rewrite();
  }

  #completeSinceIn(text: string): number {
    const [, sinceMs] = FIRST_LINE.exec(text) ?? [];
    if (sinceMs !== undefined) return Number(sinceMs);
    return this.#deps.isFirstStart ? 0 : this.#completeSinceMs;
  }

  #merge(text: string): void {
    const latest = new Map<string, Lease>();
    for (const [, key = '', owner = '', ...times] of text.matchAll(LINE)) {
      const [generation = 0, wallMs = 0, endMs = 0] = times.map(Number);
      latest.set(key, { key, owner, generation, wallMs, endMs });
      this.#wallMs = Math.max(this.#wallMs, wallMs);
    }
    for (const [key, lease] of latest)
      if (lease.endMs > (this.#leases.get(key)?.endMs ?? 0)) this.#leases.set(key, lease);
    this.#minWallMs = this.#wallMs + TOKEN_MARGIN_MS;
  }

  #rewrite(): void {
    const { clock, files } = this.#deps;
    const nowMs = clock.nowMs();
    for (const [key, { endMs }] of this.#leases) if (endMs <= nowMs) this.#leases.delete(key);
    const generation = this.#completeSinceMs;
    const latest = { key: '-', owner: '-', generation, wallMs: this.#wallMs, endMs: 0 };
    this.#spareLines = MIN_REWRITE_LINES + this.#leases.size;
    const text = [latest, ...this.#leases.values()].map(lineOf).join('');
    this.#isWritable = this.#attempt(() => files.replace(text));
  }

  #attempt(access: () => void): boolean {
    try {
      access();
      return true;
    } catch (error) {
      const message =
        'cannot keep the leases of locks for a restart; set --data-dir or --state-dir';
      if (!this.#hasFailed) this.#deps.log.warn({ reason: messageOf(error) }, message);
      this.#hasFailed = true;
      return false;
    }
  }
}
