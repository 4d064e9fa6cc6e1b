import type { StatusDocument, StatusNode } from '../../protocol/http/clusterDocuments.js';
import { isConnected } from '../api/http.js';
import { useStore } from '../store.js';
import { Icon } from './icon.tsx';
import type { Tone } from './layout.tsx';

const STATES: Readonly<Record<string, readonly [Tone, summary: string]>> = {
  healthy: ['good', 'All nodes are up, and no issue is known.'],
  rebalancing: ['info', 'Data is moving between nodes. The cluster keeps serving.'],
  degraded: ['warn', 'The cluster is serving, but needs attention.'],
  unavailable: ['bad', 'Some keys cannot be read or written.'],
};

const WARNED = ['warn', 'All nodes are up, but there are warnings.'] as const;
const STALE = ['neutral', 'Its present state is unknown.'] as const;

/** Gossip takes some seconds to suspect a frozen node, but its report is missing at once. */
export const isUp = ({ status, uptime }: StatusNode): boolean =>
  status === 'alive' && uptime !== null;

export function Health({ health }: { health: StatusDocument['health'] }) {
  const { overall, warnings = [] } = health;
  const issues = [...health.issues, ...warnings.map((warning) => `Warning: ${warning}`)];
  const isCurrent = useStore(isConnected);
  const state = overall === 'healthy' && issues.length > 0 ? WARNED : STATES[overall];
  const [tone, summary] = (isCurrent ? state : STALE) ?? ['warn', ''];
  return (
    <section className={`health ${tone}`} aria-label="Health">
      <Icon name={tone === 'good' ? 'check' : tone === 'info' ? 'refresh' : 'alert'} />
      <div>
        <h2 aria-live="polite">
          The cluster {isCurrent ? 'is' : 'was'} {overall}
        </h2>
        <p>{summary}</p>
        {issues.length > 0 && (
          <ul>
            {[...new Set(issues)].map((issue) => (
              <li key={issue}>{issue}</li>
            ))}
          </ul>
        )}
      </div>
    </section>
  );
}
