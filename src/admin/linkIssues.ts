/** The paths from this node to live members that fail, in words for the cluster status. */
import type { Gossip } from '../cluster/membership/gossip.js';
import type { LinkMonitor } from '../cluster/membership/linkMonitor.js';

/** A fault of this node concerns all its peers, which may be many. */
const NAMED_MAX = 3;

function describe(failures: ReadonlyMap<string, string>): string {
  const named = [...failures]
    .sort()
    .slice(0, NAMED_MAX)
    .map(([id, at]) => `${id} (${at})`);
  const rest = failures.size - named.length;
  return `${named.join(', ')}${rest > 0 ? ` and ${rest} more` : ''}`;
}

/** Each follows the node's name. */
export function linkIssuesOf({ udpFailures }: Gossip, { failures }: LinkMonitor): string[] {
  return [
    ...(failures.size > 0 ? [`gets no response over TCP from ${describe(failures)}`] : []),
    ...(udpFailures.size > 0 ? [`gets no response over UDP from ${describe(udpFailures)}`] : []),
  ];
}
