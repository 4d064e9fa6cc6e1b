/**
 * The quotas of one arena. They are kept only in its header (see `assembly/memory/quota.ts`), so
 * every thread and every lane sees a change. One thread at a time may make changes.
 */
import {
  ALL_DATABASES,
  DATABASE_NUMBERS,
  DATABASES,
  databasesIn,
  maskOfModes,
  QUOTA_MODES,
  type Quota,
} from '../base/databases.js';
import { InputError } from '../base/errors.js';
import { formatSize } from '../base/sizes.js';
import type { Core } from './core.js';
import type { ArenaGeometry } from './geometry.js';
import type { WasmMemory } from './wasm.js';

/** Segments that a lane may be filling or keeping free. */
const SEGMENTS_PER_LANE = 7;
/**
 * Replicated writes may exceed the quotas by this factor, or until they take this share of the
 * segments. A write that one owner has accepted loses a copy if another refuses it, and owners are
 * not equally full: they share different keys with each peer, and take over those of one that left.
 */
const QUOTA_SLACK = 1.25;
const QUOTA_SLACK_SHARE = 0.6;

/** The 16-bit fields of H_QUOTAS, after the mask of the enforced quotas. */
const NOEVICTION = 1;
const VOLATILE = 2;
const CHANGES = 3;

export interface ArenaSize {
  readonly storeBytes: number;
  readonly segments: number;
}

export class ArenaQuotas {
  readonly #core: Core;
  readonly #geometry: ArenaGeometry;
  readonly #words: Uint32Array;
  /** Views of H_QUOTAS, as its fields and as a whole. */
  readonly #fields: Uint16Array;
  readonly #whole: BigUint64Array;

  constructor(core: Core, { buffer }: WasmMemory, geometry: ArenaGeometry) {
    this.#core = core;
    this.#geometry = geometry;
    this.#words = new Uint32Array(buffer);
    this.#fields = new Uint16Array(buffer, core.constant('H_QUOTAS'), 4);
    this.#whole = new BigUint64Array(buffer, core.constant('H_QUOTAS'), 1);
  }

  #field(index: number): number {
    return Atomics.load(this.#fields, index);
  }

  #indexOf(name: string): number {
    return this.#core.constant(name) / 4;
  }

  /** Whether enforced or not. */
  get all(): Quota[] {
    return DATABASE_NUMBERS.flatMap((database): Quota[] => {
      const bytes = this.#quotaBytes(database);
      const isIn = (field: number): boolean => ((this.#field(field) >> database) & 1) !== 0;
      const mode = isIn(NOEVICTION) ? 'noeviction' : isIn(VOLATILE) ? 'volatile' : 'evict';
      return bytes === 0 ? [] : [{ database, bytes, mode }];
    });
  }

  canRefuse(database: number): boolean {
    return (((this.#field(NOEVICTION) | this.#field(VOLATILE)) >> database) & 1) !== 0;
  }

  get durableDatabases(): number {
    return this.#field(NOEVICTION);
  }

  /** Whether records that no quota refuses have left too little memory that can be evicted. */
  get isOvercommitted(): boolean {
    const { databaseBytes } = this.#core.functions;
    const isAbove = (database: number): boolean =>
      databaseBytes(database, 0) > QUOTA_SLACK * this.#quotaBytes(database);
    if (!databasesIn(this.durableDatabases).some(isAbove)) return false;
    return this.#protectedBytes(this.all) > this.#usableBytes() / QUOTA_SLACK;
  }

  #quotaBytes(database: number): number {
    return Atomics.load(this.#words, this.#indexOf('H_QUOTA_BYTES') + database);
  }

  /** The size that the arena has, or is approaching. */
  get #size(): ArenaSize {
    const wordOf = (name: string): number => this.#words[this.#indexOf(name)] ?? 0;
    return { storeBytes: wordOf('H_STORE_BYTES'), segments: wordOf('H_WANTED_SEGMENTS') };
  }

  #usableBytes({ segments } = this.#size): number {
    const shift = this.#words[this.#indexOf('H_SEGMENT_SHIFT')] ?? 0;
    return (segments - SEGMENTS_PER_LANE * (this.#geometry.lanes + 1)) * 2 ** shift;
  }

  /** The bytes that `quotas` would keep from eviction, also in databases that are above theirs. */
  #protectedBytes(quotas: readonly Quota[]): number {
    return quotas.reduce((sum, quota) => sum + Math.max(quota.bytes, this.keptBytes(quota)), 0);
  }

  /** The bytes that are never evicted, and so count towards refusing writes. */
  keptBytes({ database, mode }: Quota): number {
    if (mode === 'evict') return 0;
    return this.#core.functions.databaseBytes(database, Number(mode === 'volatile'));
  }

  /** Throws `InputError` if the protected items could leave no segment for other writes. */
  check(quotas: readonly Quota[], size = this.#size): void {
    if (quotas.length === 0) return;
    const { storeBytes } = size;
    const { lanes } = this.#geometry;
    const maxBytes = this.#usableBytes(size) / QUOTA_SLACK;
    if (quotas.reduce((sum, { bytes }) => sum + bytes, 0) > maxBytes) {
      throw new InputError(
        `memory ${formatSize(storeBytes)} with ${lanes} threads (including the main and data ` +
          `log threads) has room for quotas of ${Math.floor(maxBytes / 1024)}kb: ` +
          'lower the quotas or raise the memory',
      );
    }
    const protectedBytes = this.#protectedBytes(quotas);
    const toleratedBytes = storeBytes < this.#size.storeBytes ? 0 : this.#protectedBytes(this.all);
    if (protectedBytes <= Math.max(maxBytes, toleratedBytes)) return;
    throw new InputError(
      `with the keys that are above them, the quotas would protect ${formatSize(protectedBytes)} ` +
        `from eviction, but there is room for ${formatSize(maxBytes)}: delete keys first`,
    );
  }

  /** Enforced from each lane's next batch on. */
  replace(quotas: readonly Quota[]): void {
    const bytesAt = this.#indexOf('H_QUOTA_BYTES');
    const removed = this.all.filter((old) => !quotas.some((it) => it.database === old.database));
    for (const { database, bytes } of quotas) Atomics.store(this.#words, bytesAt + database, bytes);
    const spare = (QUOTA_SLACK_SHARE * this.#usableBytes()) / (this.#protectedBytes(quotas) || 1);
    const floats = new Float32Array(this.#words.buffer);
    floats[this.#indexOf('H_QUOTA_SLACK')] = Math.max(QUOTA_SLACK, spare);
    // The tombstones that a database had before were not counted, and may be any number.
    if ((maskOfModes(quotas, 'noeviction') & ~this.durableDatabases) !== 0) {
      const horizonAt = this.#core.constant('H_DELETES_HORIZON');
      Atomics.store(new BigUint64Array(this.#words.buffer, horizonAt, 1), 0, 0n);
    }
    this.limitAlwaysDurable(maskOfModes(quotas, 'noeviction'));
    this.#publish(quotas, true);
    for (const { database } of removed) Atomics.store(this.#words, bytesAt + database, 0);
  }

  /** From now on, the databases outside the mask may lack keys that the log or a peer has. */
  limitAlwaysDurable(databases: number): void {
    Atomics.and(this.#words, this.#indexOf('H_ALWAYS_DURABLE'), databases);
  }

  /** Records that the log or a peer may have values of these databases that the arena lacks. */
  markIncomplete(databases: number): void {
    Atomics.or(this.#words, this.#indexOf('H_INCOMPLETE_DATABASES'), databases);
    Atomics.or(this.#words, this.#indexOf('H_UNSAVED_EVICTIONS'), databases);
  }

  /** Call it before the resident set is listed, and the result once the set has been saved. */
  beginSave(): () => void {
    const index = this.#indexOf('H_UNSAVED_EVICTIONS');
    const databases = Atomics.load(this.#words, index) & ALL_DATABASES;
    Atomics.or(this.#words, index, databases << DATABASES);
    Atomics.and(this.#words, index, ~databases);
    return () => void Atomics.and(this.#words, index, ALL_DATABASES);
  }

  /** The mask of the databases that are marked so, also by an eviction. */
  get incomplete(): number {
    return Atomics.load(this.#words, this.#indexOf('H_INCOMPLETE_DATABASES'));
  }

  /** Usage is counted in any case. */
  enforce(on: boolean): void {
    this.#publish(this.all, on);
  }

  #publish(quotas: readonly Quota[], isEnforced: boolean): void {
    const fields = Uint16Array.of(
      isEnforced ? maskOfModes(quotas, ...QUOTA_MODES) : 0,
      maskOfModes(quotas, 'noeviction'),
      maskOfModes(quotas, 'volatile'),
      this.#field(CHANGES) + 1,
    );
    Atomics.store(this.#whole, 0, new BigUint64Array(fields.buffer)[0] ?? 0n);
  }
}
