/** The calls and loads in progress of one client or in-process cache, with all of its views. */
import { ChurnMap } from '../base/churnMap.js';
import type { Key } from '../protocol/apiTypes.js';
import { mapKeyOf } from '../protocol/mapKey.js';
import { Leases } from './leases.js';
import { PendingWork } from './pendingWork.js';
import { WriteWindow } from './writeWindow.js';

/** The loads that later callers may join, by `mapKeyOf`. */
export interface LoadTables<L> {
  readonly misses: ChurnMap<string, L>;
  readonly refreshes: ChurnMap<string, L>;
}

export class Flights {
  /** Calls are numbered in the order in which they begin. */
  lastCall = 0;
  /** Counts the calls that begin now, and their loads. */
  work = new PendingWork();
  readonly leases = new Leases();
  readonly writes: WriteWindow;
  readonly #variants = new Map<string, LoadTables<unknown>>();
  #draining: PendingWork | undefined;

  constructor(maxWriteBytes: number) {
    this.writes = new WriteWindow(maxWriteBytes);
  }

  get isIdle(): boolean {
    return (this.#draining ?? this.work).isIdle && this.leases.work.isIdle;
  }

  /** `variant` names a way of reading. Only equal reads share a load. */
  tablesOf<L>(variant: string): LoadTables<L> {
    const tables = this.#variants.get(variant) ?? {
      misses: new ChurnMap(),
      refreshes: new ChurnMap(),
    };
    this.#variants.set(variant, tables);
    return tables as LoadTables<L>;
  }

  /** Spares later callers the wait for the pending load of `key`, or of any if it is undefined. */
  invalidate(key: Key | undefined): void {
    if (this.#variants.size === 0) return;
    for (const { misses, refreshes } of this.#variants.values()) {
      if (misses.size > 0) forget(misses, key);
      if (refreshes.size > 0) forget(refreshes, key);
    }
  }

  /** Resolves when the calls and loads so far have ended. Later calls cannot prolong that. */
  drain(): Promise<void> {
    this.#draining ??= this.work;
    this.work = new PendingWork();
    return this.#draining.whenIdle();
  }
}

function forget(loads: ChurnMap<string, unknown>, key: Key | undefined): void {
  if (key === undefined) loads.clear();
  else loads.delete(mapKeyOf(key));
}
