/** Combines the nodes' lists of hot and of large keys, in which each copy has an entry. */
import { sumOf } from '../../base/sum.js';
import type { ByNode, Diagnostics, JsonKey } from './diagnostics.js';

type Reports<Topic extends keyof Diagnostics> = ByNode<Diagnostics[Topic]>['nodes'];
/** `node` has the names of all nodes that list the key. */
type Row<Entry> = Entry & { readonly node: string };

function combine<Entry extends JsonKey>(
  reports: readonly { readonly node: string; readonly keys: readonly Entry[] }[],
  merge: (a: Entry, b: Entry) => Entry,
): Row<Entry>[] {
  const rows = new Map<string, Row<Entry>>();
  for (const { node, keys } of reports) {
    const listed = new Set<string>();
    for (const entry of keys) {
      const { key, key_base64, key_truncated, database, strong } = entry;
      let id = JSON.stringify([key, key_base64, key_truncated, database, strong]);
      // Keys of one node that were cut to the same start are still different keys.
      while (listed.has(id)) id += '+';
      listed.add(id);
      const known = rows.get(id);
      const nodes = known ? `${known.node}, ${node}` : node;
      rows.set(id, { ...(known ? merge(known, entry) : entry), node: nodes });
    }
  }
  return [...rows.values()];
}

/** A request counts only on the node where it arrives, so the rates add up. */
export function combineHotKeys(reports: Reports<'hotkeys'>) {
  return combine(reports, (a: Diagnostics['hotkeys']['keys'][number], b) => {
    const rate = a.per_second + b.per_second;
    const writes = a.per_second * a.write_share + b.per_second * b.write_share;
    return { ...a, per_second: rate, write_share: writes / (rate || 1) };
  });
}

export function combineBigKeys(reports: Reports<'bigkeys'>) {
  return combine(reports, (a: Diagnostics['bigkeys']['keys'][number], b) =>
    b.bytes > a.bytes ? b : a,
  );
}

/** Says among how many different keys the nodes have looked for the large ones. */
export function describeBigKeys(reports: readonly Diagnostics['bigkeys'][]): string {
  const firstCopies = sumOf(reports, ({ first_copies = 0 }) => first_copies);
  const count = Math.max(firstCopies, ...reports.map(({ sampled }) => sampled));
  const figure = count.toLocaleString('en-US');
  const noun = count === 1 ? 'key' : 'keys';
  if (reports.some(({ complete }) => complete === false))
    return `Scanning: ${figure} ${noun} so far`;
  const isScan = reports.every(({ complete }) => complete);
  // Samples overlap by an unknown part, and a node of release 0.2.0 counts no first copies.
  const isExact = reports.length === 1 || (isScan && reports.every((it) => 'first_copies' in it));
  return `The largest of ${isExact ? '' : 'at least '}${figure} ${isScan ? '' : 'sampled '}${noun}`;
}
