import { useMemo } from 'react';
import type { StatusDocument } from '../../protocol/http/clusterDocuments.js';
import type { ByNode, Diagnostics } from '../../protocol/http/diagnostics.js';
import { STATUS_PATH } from '../api/clusterPaths.js';
import { requestJson } from '../api/http.js';
import { type Loader, useJson, useResource } from '../api/resource.js';
import { useParameter } from '../route.js';
import { Choice, NodeSelect } from '../ui/form.tsx';
import { Health } from '../ui/health.tsx';
import { Page } from '../ui/layout.tsx';
import { Loaded, Permitted, Placeholder, Unreachable } from '../ui/states.tsx';
import { Chart } from './chart.tsx';
import { CHARTS } from './chartSpecs.js';
import { DATABASES_PATH, DatabasesPanel } from './databases.tsx';
import { type History, mergeHistory, pointsOf, WINDOW_MS } from './history.js';
import { HitRatioCurvePanel, STATS_PATH } from './hitRatioCurve.tsx';
import { Summary } from './summaryTiles.tsx';

const HISTORY_PATH = '/v1/diagnostics/history';
const POLL_MS = 3000;
const WINDOWS = { '1 min': 60_000, '5 min': 300_000, '15 min': WINDOW_MS };
const WINDOW_NAMES = Object.keys(WINDOWS) as (keyof typeof WINDOWS)[];

const loadHistory: Loader<History> = async (signal, previous) => {
  const fetchSince = (sinceMs?: number): Promise<ByNode<Diagnostics['history']>> =>
    requestJson(`${HISTORY_PATH}${sinceMs === undefined ? '' : `?since=${sinceMs}`}`, { signal });
  const update = await fetchSince(previous?.completeMs);
  // A node that is new, or reachable again, has earlier samples too.
  const hasGap = previous && update.nodes.some(({ node }) => !previous.responded.includes(node));
  return mergeHistory(previous, hasGap ? await fetchSince() : update);
};

function Overview() {
  const status = useJson<StatusDocument>(STATUS_PATH, POLL_MS);
  const history = useResource(loadHistory, POLL_MS);
  const [node, setNode] = useParameter('node');
  const [range, setSpan] = useParameter('range');
  const span = WINDOW_NAMES.find((name) => name === range) ?? '15 min';
  const points = useMemo(
    () => (history.data ? pointsOf(history.data, node, WINDOWS[span]) : []),
    [history.data, node, span],
  );
  const nodes = [...(history.data?.samples.keys() ?? [])];
  const latest = points.at(-1)?.samples ?? [];
  const hasDisk = latest.some(({ log_bytes }) => log_bytes !== null);
  return (
    <>
      <Loaded resource={status}>{({ health }) => <Health health={health} />}</Loaded>
      <header className="heading">
        <h2>{node === '' ? 'All nodes' : `Node ${node}`}</h2>
        <div className="row">
          <NodeSelect nodes={nodes} value={node} onChange={setNode} />
          <Choice label="Time range" options={WINDOW_NAMES} value={span} onChange={setSpan} />
        </div>
      </header>
      <Summary status={status.data} samples={latest} isCombined={node === ''} />
      <Loaded resource={history}>
        <Unreachable nodes={history.data?.unreachable} />
        {points.length === 0 ? (
          <Placeholder title="No samples yet">The charts start in a few seconds.</Placeholder>
        ) : (
          <div className="charts">
            {CHARTS.filter(({ needsDisk }) => hasDisk || !needsDisk).map((spec) => (
              <Chart key={spec.title} spec={spec} points={points} isCombined={node === ''} />
            ))}
          </div>
        )}
      </Loaded>
      <Permitted path={DATABASES_PATH}>
        <DatabasesPanel node={node} />
      </Permitted>
      <Permitted path={STATS_PATH}>
        <HitRatioCurvePanel node={node} />
      </Permitted>
    </>
  );
}

export function OverviewPage() {
  return (
    <Page title="Overview" subtitle="Health and live metrics">
      <Permitted path={HISTORY_PATH}>
        <Overview />
      </Permitted>
    </Page>
  );
}
