/** The latest figures of the selected nodes, as tiles. */

import { distinctKeys } from '../../protocol/distinctKeys.js';
import type { StatusDocument } from '../../protocol/http/clusterDocuments.js';
import type { HistorySample } from '../../protocol/http/diagnostics.js';
import {
  formatBytes,
  formatCompact,
  formatCount,
  formatMicroseconds,
  formatPercent,
  formatRate,
} from '../format.js';
import { isUp } from '../ui/health.tsx';
import { Facts } from '../ui/layout.tsx';
import { diskPercent, highest, hitPercent, max, memoryPercent, sum } from './measures.js';

type Samples = readonly HistorySample[];

function tile(value: string, detail: string) {
  return (
    <>
      {value}
      <small>{detail}</small>
    </>
  );
}

function nodesTile(status: StatusDocument | undefined) {
  if (status === undefined) return '–';
  const members = status.nodes.filter(({ role }) => role !== 'none');
  const up = members.filter(isUp);
  const { copies } = status.replication;
  const detail = `${copies} ${copies === 1 ? 'copy' : 'copies'} of each key`;
  return tile(`${up.length} of ${members.length}`, detail);
}

function requestTiles(samples: Samples) {
  const rate = (...fields: (keyof HistorySample)[]): string => formatRate(sum(...fields)(samples));
  return {
    Requests: tile(rate('requests'), `${rate('writes')} are writes`),
    'Errors and refusals': tile(rate('errors', 'refused'), `${rate('refused')} are refusals`),
    'Hit ratio': tile(formatPercent(hitPercent(samples)), `${rate('misses')} are misses`),
    'Latency, p99': tile(formatMicroseconds(max('p99_us')(samples)), 'over the last minute'),
  };
}

function resourceTiles(samples: Samples, isCombined: boolean) {
  const total = (field: keyof HistorySample): number | null => sum(field)(samples);
  const memory = `${formatBytes(total('used_bytes'))} of ${formatBytes(total('store_bytes'))}`;
  const fullest = formatPercent(highest(memoryPercent)(samples));
  const disk = diskPercent(samples);
  const hasSeveral = samples.length > 1;
  const diskDetail = hasSeveral ? 'used, on the fullest node' : 'used';
  return {
    Memory: tile(
      formatPercent(memoryPercent(samples)),
      hasSeveral ? `${memory}; fullest node ${fullest}` : memory,
    ),
    CPU: tile(
      formatPercent(max('cpu_percent')(samples)),
      hasSeveral ? 'of one core, on the busiest node' : 'of one core',
    ),
    Disk: tile(
      formatPercent(disk),
      disk === null && samples.length > 0 ? 'no data directory' : diskDetail,
    ),
    Keys: isCombined
      ? tile(formatCompact(distinctKeys(samples)), `${formatCompact(total('keys'))} with copies`)
      : tile(formatCompact(total('keys')), 'on this node'),
    Clients: tile(
      formatCount(total('clients')),
      `and ${formatCount(total('peer_links'))} links between nodes`,
    ),
  };
}

export function Summary(props: {
  status: StatusDocument | undefined;
  samples: Samples;
  isCombined: boolean;
}) {
  const { status, samples, isCombined } = props;
  const facts = {
    'Nodes up': nodesTile(status),
    ...requestTiles(samples),
    ...resourceTiles(samples, isCombined),
  };
  return (
    <section className="tiles" aria-label="Summary">
      <Facts facts={facts} />
    </section>
  );
}
