/** The keys of a search as a tree of prefixes. Each level is counted when it is opened. */

import { useState } from 'react';
import type { KeyTotals, PrefixPage } from '../../protocol/http/diagnostics.js';
import {
  estimated,
  formatBytes,
  formatCompact,
  formatCount,
  plural,
  printable,
} from '../format.js';
import { Button } from '../ui/button.tsx';
import { Icon } from '../ui/icon.tsx';
import { Placeholder } from '../ui/states.tsx';
import { identityOf } from './keyApi.js';
import { byName, KeyRow } from './keyRow.tsx';
import { addPage, EMPTY_LEVEL, type Level, MAX_EXAMPLES, totalsOf } from './prefixLevel.js';
import { countKeys, type Search, useScan } from './scan.js';
import { ScanStatus } from './scanStatus.tsx';

/** With fewer keys in a sample, the estimates would be too rough, so all keys are counted. */
const MIN_SAMPLE_KEYS = 5000;

interface TreeProps {
  readonly search: Search;
  readonly separator: string;
  /** Counts all keys, in place of a sample. */
  readonly isExact?: boolean;
  readonly onList: (prefix: string) => void;
}

function Figures({ totals, isEstimate }: { totals: KeyTotals; isEstimate: boolean }) {
  const { count, memory_bytes: memoryBytes } = totals;
  return (
    <>
      <span className="figure count">
        {isEstimate ? `${estimated(formatCompact)(count)} keys` : plural(count, 'key')}
      </span>
      <span className="figure">
        {isEstimate ? `≈ ${formatBytes(memoryBytes)}` : formatBytes(memoryBytes)}
      </span>
    </>
  );
}

interface BranchProps extends TreeProps {
  readonly entry: Level['prefixes'][number];
  /** Its part of the memory of its level. */
  readonly share: number;
  readonly isEstimate: boolean;
}

function Branch({ entry, share, isEstimate, ...tree }: BranchProps) {
  const [isOpen, setOpen] = useState(false);
  const { prefix } = entry;
  return (
    <li>
      <div className="branch">
        <button
          type="button"
          className="key-row"
          aria-expanded={isOpen}
          onClick={() => setOpen(!isOpen)}
        >
          <Icon name="expand" />
          <span className="key">{printable(prefix.slice(tree.search.prefix?.length))}</span>
          <progress aria-hidden="true" value={share} />
          <Figures totals={entry} isEstimate={isEstimate} />
        </button>
        <Button
          icon="list"
          variant="quiet"
          label={`List the keys of ${printable(prefix)}`}
          onClick={() => tree.onList(prefix)}
        />
      </div>
      {isOpen && <PrefixTree {...tree} search={{ ...tree.search, prefix }} />}
    </li>
  );
}

function Rows({ level, isEstimate, ...tree }: TreeProps & { level: Level; isEstimate: boolean }) {
  const { prefixes, other, leaves, examples } = level;
  const parent = tree.search.prefix ?? '';
  const { memory_bytes: memoryBytes } = totalsOf(level);
  return (
    <ul className="key-list">
      {prefixes.map((entry) => (
        <Branch
          key={entry.prefix}
          {...tree}
          entry={entry}
          share={entry.memory_bytes / memoryBytes}
          isEstimate={isEstimate}
        />
      ))}
      {other.count > 0 && (
        <li className="key-row muted" title="They may include some keys of the prefixes above.">
          <span className="key">Other prefixes</span>
          <Figures totals={other} isEstimate={isEstimate} />
        </li>
      )}
      {[...examples].sort(byName).map((key) => (
        <KeyRow key={identityOf(key)} listed={key} parent={parent} />
      ))}
      {leaves.count > examples.length && (
        <li className="key-row muted">
          <span className="key">{examples.length} of the keys on this level, in all</span>
          <Figures totals={leaves} isEstimate={isEstimate} />
        </li>
      )}
    </ul>
  );
}

function CountedLevel({ onCountAll, ...tree }: TreeProps & { onCountAll: () => void }) {
  const { search, separator, isExact } = tree;
  const parameters = { separator, limit: `${MAX_EXAMPLES}` };
  const fetch = async (cursor: string, signal: AbortSignal): Promise<PrefixPage> => {
    if (cursor === '' && !isExact) {
      const sample = await countKeys(search, { ...parameters, sample: 'true' }, signal);
      if (sample.progress === 1 || sample.counted >= MIN_SAMPLE_KEYS) return sample;
    }
    return countKeys(search, { ...parameters, cursor }, signal);
  };
  const scan = useScan({ initial: EMPTY_LEVEL, fetch, add: addPage });
  const level = scan.result;
  const isDone = scan.cursor === null;
  const isEstimate = isDone && scan.progress < 1;
  const { count, memory_bytes: memoryBytes } = totalsOf(level);
  const isRoot = search.prefix === undefined;
  return (
    <div className="level">
      {count > 0 && <Rows {...tree} level={level} isEstimate={isEstimate} />}
      {count === 0 && isDone && isRoot && <Placeholder title="No keys found" />}
      {isEstimate && (
        <div className="scan-status">
          <span>Estimated from a sample of {formatCount(level.counted)} keys</span>
          <Button onClick={onCountAll}>Count all</Button>
        </div>
      )}
      {!isEstimate && (isRoot || !isDone || count === 0) && (
        <ScanStatus scan={scan}>
          {plural(count, 'key')} with {formatBytes(memoryBytes)} of memory for one copy
        </ScanStatus>
      )}
    </div>
  );
}

export function PrefixTree(tree: TreeProps) {
  const [isExact, setExact] = useState(tree.isExact ?? false);
  const countAll = (): void => setExact(true);
  return <CountedLevel key={`${isExact}`} {...tree} isExact={isExact} onCountAll={countAll} />;
}
