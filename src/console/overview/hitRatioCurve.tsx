/** The estimated hit ratio at other memory sizes, for one node or for the cluster. */
import type {
  ClusterCurves,
  CurvePoint,
  HitRatioCurve,
} from '../../protocol/http/hitRatioCurve.js';
import { useJson } from '../api/resource.js';
import { formatBytes, formatDuration, plural } from '../format.js';
import { Card } from '../ui/layout.tsx';
import { Loaded } from '../ui/states.tsx';
import { type NodeMemory, ResizeMemory } from './resizeMemory.tsx';

export const STATS_PATH = '/v1/stats';
const POLL_MS = 5000;
const SIZE_NAMES: Readonly<Record<number, string>> = {
  0.5: 'Half',
  1: 'Now',
  2: 'Twice',
  4: 'Four times',
};

/** The line passes through the middle of each point's column, on a scale from 0 to 100 %. */
function Plot({ points, nodes }: { points: readonly CurvePoint[]; nodes: readonly NodeMemory[] }) {
  const line = points.map(({ hit_ratio }, at) => `${at + 0.5},${1 - hit_ratio}`).join(' ');
  return (
    <div className="curve-plot">
      <svg viewBox={`0 0 ${points.length} 1`} preserveAspectRatio="none" aria-hidden="true">
        <polygon points={`0.5,1 ${line} ${points.length - 0.5},1`} />
        <polyline points={line} />
      </svg>
      <ol aria-label="Hit ratio by memory">
        {points.map(({ memory_factor, memory_bytes, hit_ratio }) => (
          <li key={memory_factor} aria-current={memory_factor === 1}>
            <div className="curve-column">
              <strong style={{ bottom: `${100 * hit_ratio}%` }}>
                {(100 * hit_ratio).toFixed(1)}%
              </strong>
            </div>
            {SIZE_NAMES[memory_factor]} <small>{formatBytes(memory_bytes)}</small>
            {memory_factor !== 1 && (
              <div className="curve-action">
                <ResizeMemory
                  name={SIZE_NAMES[memory_factor] ?? ''}
                  factor={memory_factor}
                  nodes={nodes}
                />
              </div>
            )}
          </li>
        ))}
      </ol>
    </div>
  );
}

interface AnswerProps {
  readonly curve: HitRatioCurve;
  readonly nodes: readonly NodeMemory[];
  readonly missing: readonly string[];
}

function Answer({ curve, nodes, missing }: AnswerProps) {
  const { summary, points, window_ms, sampled_reads } = curve;
  return (
    <div className="curve">
      <div className="stack">
        <p>{summary}</p>
        {curve.state !== 'off' && (
          <small>
            Based on the last {formatDuration(window_ms)}, with{' '}
            {plural(sampled_reads, 'sampled read')}.
            {missing.length > 0 && ` Without ${missing.join(', ')}.`}
          </small>
        )}
      </div>
      {points.length > 0 && <Plot points={points} nodes={nodes} />}
    </div>
  );
}

/** `node` is empty for the whole cluster. */
export function HitRatioCurvePanel({ node }: { node: string }) {
  const stats = useJson<{ cluster: ClusterCurves }>(`${STATS_PATH}?scope=cluster`, POLL_MS);
  return (
    <Card title="Would more memory help?" subtitle="Estimated hit ratio at other memory sizes">
      <Loaded resource={stats}>
        {({ cluster }) => {
          const isWhole = node === '' || cluster.nodes.length === 0;
          const subject = isWhole ? cluster : cluster.nodes.find(({ id }) => id === node);
          if (subject === undefined) return <p>Not known, because this node does not respond.</p>;
          const missing = isWhole ? cluster.unreachable : [];
          const curve = subject.hit_ratio_curve;
          const members = cluster.nodes
            .filter(({ id }) => isWhole || id === node)
            .map(({ id, hit_ratio_curve }) => ({ node: id, bytes: hit_ratio_curve.memory_bytes }));
          const nodes = members.length > 0 ? members : [{ bytes: curve.memory_bytes }];
          return <Answer curve={curve} nodes={nodes} missing={missing} />;
        }}
      </Loaded>
    </Card>
  );
}
