/** Compares the versions in a scan page with those in another store, in one batch of peeks. */
import { keyEndOf, type Page } from '../../pipeline/scan.js';
import { STATUS } from '../../protocol/status.js';
import { OP_GET, TYPE_SIBLINGS } from '../../protocol/wire.js';
import { peekFlags } from '../replication/replicaRequests.js';
import { frameFor, type SendBatch } from './batches.js';

/** The entries by outcome. Those for which the store's response failed are in neither list. */
export interface Comparison {
  /** The store lacks this version, or has siblings, which any other version may add to. */
  readonly missing: number[];
  /** The store has this version or a newer one, or has evicted it. */
  readonly known: number[];
  /** Those of `known` that only the eviction watermark covers. */
  readonly evicted: number[];
}

/**
 * The eviction watermark applies even if the store has an older tombstone: a restart with too
 * little memory can load the tombstone but evict the later write.
 */
export function compareVersions(
  send: SendBatch,
  page: Page,
  entries: readonly number[],
  ignoreWatermark: boolean,
  done: (comparison: Comparison) => void,
): void {
  const comparison: Comparison = { missing: [], known: [], evicted: [] };
  if (entries.length === 0) {
    done(comparison);
    return;
  }
  const { body } = page;
  const view = new DataView(body.buffer, body.byteOffset, body.byteLength);
  send({
    frame: frameFor(page, entries, OP_GET, peekFlags(false)),
    onResponse: (index, response) => {
      if (response.status !== STATUS.OK && response.status !== STATUS.NOT_FOUND) return;
      const entry = entries[index] as number;
      const version = view.getBigUint64(keyEndOf(body, entry), true);
      const isNewer = version > (response.version() ?? 0n);
      const isMissing = isNewer && (ignoreWatermark || version > (response.cursor() ?? 0n));
      const mustJoin = response.encoding === TYPE_SIBLINGS;
      (isMissing || mustJoin ? comparison.missing : comparison.known).push(entry);
      if (isNewer && !isMissing && !mustJoin) comparison.evicted.push(entry);
    },
    done: () => done(comparison),
  });
}
