/** The button under a point of the hit ratio curve, which gives the nodes that much memory. */
import { messageOf } from '../../base/errors.js';
import { formatSizeExactly, MIB } from '../../base/sizes.js';
import type { SettingsOutcome } from '../../protocol/http/diagnostics.js';
import { ROUTE_BY_ID } from '../../protocol/http/httpRoutes.js';
import { postJson } from '../api/http.js';
import { formatBytes } from '../format.js';
import { describeChange } from '../settings/changeSetting.tsx';
import { Action } from '../ui/action.tsx';

const { path: PATH } = ROUTE_BY_ID.changeSettings;

export interface NodeMemory {
  /** Absent for a standalone node. */
  readonly node?: string;
  readonly bytes: number;
}

interface ResizeProps {
  readonly name: string;
  readonly factor: number;
  readonly nodes: readonly NodeMemory[];
}

/** Each node gets its own request, because their sizes may differ. */
async function resize({ node, bytes }: NodeMemory): Promise<SettingsOutcome['nodes']> {
  try {
    const body = { settings: { memory: formatSizeExactly(bytes) }, node };
    return (await postJson<SettingsOutcome>(PATH, body)).nodes;
  } catch (error) {
    const reason = messageOf(error).replace(/\.$/, '');
    return [{ node: node ?? 'This node', outcome: 'refused', reason }];
  }
}

export function ResizeMemory({ name, factor, nodes }: ResizeProps) {
  const sizeOf = (bytes: number): number => Math.round((factor * bytes) / MIB) * MIB;
  const run = async (): Promise<string> => {
    const outcomes = nodes.map((it) => resize({ ...it, bytes: sizeOf(it.bytes) }));
    return describeChange('memory', { nodes: (await Promise.all(outcomes)).flat() });
  };
  const title = `Use ${name.toLowerCase()} the memory`;
  return (
    <Action
      button="Use"
      label={title}
      title={title}
      confirm="Apply"
      needs={['POST', PATH]}
      run={run}
      isSnapshot
    >
      <ul>
        {nodes.map(({ node = 'This node', bytes }) => (
          <li key={node}>
            {node}: from {formatBytes(bytes)} to {formatBytes(sizeOf(bytes))}
          </li>
        ))}
      </ul>
      <p>{factor < 1 ? 'Keys that no longer fit are evicted.' : 'All keys are kept.'}</p>
    </Action>
  );
}
