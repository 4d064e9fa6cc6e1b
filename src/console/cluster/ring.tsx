/** Partition ownership as concentric rings: the master outside, further copies inside. */
import { useMemo, useState } from 'react';
import type { PartitioningDocument } from '../../protocol/http/clusterDocuments.js';
import { formatCount, formatPercent } from '../format.js';
import { colorVariable, Swatch } from '../ui/layout.tsx';

/** The radius and width of each ring. Further copies are not drawn. */
const RINGS = [
  [88, 22],
  [69, 10],
  [56, 10],
] as const;

/** Angles are in turns, clockwise from the top. */
function arc(radius: number, from: number, to: number): string {
  const point = (turns: number): string => {
    const angle = 2 * Math.PI * turns;
    return `${(radius * Math.sin(angle)).toFixed(2)} ${(-radius * Math.cos(angle)).toFixed(2)}`;
  };
  // In two halves, because one SVG arc cannot be a full circle.
  const half = (end: number): string => `A${radius} ${radius} 0 0 1 ${point(end)}`;
  return `M${point(from)}${half((from + to) / 2)}${half(to)}`;
}

/** One path for each node and ring, because there can be thousands of runs. */
function pathsOf({ owners: runs, partitions }: PartitioningDocument) {
  return RINGS.flatMap(([radius, width], copy) => {
    const byNode = new Map<string, string>();
    let start = 0;
    for (const [index, { to, owners }] of runs.entries()) {
      const node = owners[copy];
      if (node === undefined || runs[index + 1]?.owners[copy] === node) continue;
      const end = (to + 1) / partitions;
      byNode.set(node, (byNode.get(node) ?? '') + arc(radius, start, end));
      start = end;
    }
    return [...byNode].map(([node, outline]) => ({ node, radius, width, outline }));
  });
}

interface RingProps {
  readonly partitioning: PartitioningDocument;
  /** All node ids, in the order that gives them their colors. */
  readonly ids: readonly string[];
}

export function Ring({ partitioning, ids }: RingProps) {
  const paths = useMemo(() => pathsOf(partitioning), [partitioning]);
  const [selected, select] = useState<string>();
  const unit = partitioning.ranges ? 'range' : 'slot';
  const colorOf = (node: string): number => Math.max(0, ids.indexOf(node));
  const isFiltered = selected !== undefined && selected in partitioning.distribution;
  return (
    <div className="ring">
      <svg viewBox="-100 -100 200 200" role="img" aria-label={`The owners of each ${unit}`}>
        {paths.map(({ node, radius, width, outline }) => (
          <path
            key={`${radius} ${node}`}
            d={outline}
            stroke={`var(${colorVariable(colorOf(node))})`}
            strokeWidth={width}
            opacity={isFiltered && node !== selected ? 0.1 : 1}
          />
        ))}
        <text y="2">{formatCount(partitioning.partitions)}</text>
        <text y="17">{partitioning.partitions === 1 ? unit : `${unit}s`}</text>
      </svg>
      <ul className="owners">
        {Object.entries(partitioning.distribution).map(([node, percent]) => (
          <li key={node}>
            <button
              type="button"
              aria-pressed={node === selected}
              onClick={() => select(node === selected ? undefined : node)}
            >
              <Swatch index={colorOf(node)} />
              <span>{node}</span>
              <strong>{formatPercent(percent)}</strong>
            </button>
          </li>
        ))}
      </ul>
    </div>
  );
}
