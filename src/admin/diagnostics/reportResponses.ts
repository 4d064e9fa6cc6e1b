/** Turns a node's report into its part of a response, without the keys the caller may not read. */

import { jsonKeyOfSample } from '../../pipeline/monitoring/sampledKey.js';
import { viewOf } from '../../protocol/bytes.js';
import type { Diagnostics } from '../../protocol/http/diagnostics.js';
import type { KeyScope } from '../../security/roles.js';
import { sampleOf } from './history.js';
import type { NodeReports, Topic } from './nodeReports.js';

function mayRead(scope: KeyScope, key: string): boolean {
  return scope.includes(viewOf(Buffer.from(key, 'latin1')), 0, key.length);
}

/** The count tells an empty list from one that the role may not see. */
function shown<Entry, Shown>(
  entries: readonly Entry[],
  isReadable: (entry: Entry) => boolean,
  show: (entry: Entry) => Shown,
): [Shown[], { hidden?: number }] {
  const readable = entries.filter(isReadable).map(show);
  const hidden = entries.length - readable.length;
  return [readable, hidden === 0 ? {} : { hidden }];
}

const PRESENTERS: {
  readonly [Name in Topic]: (report: NodeReports[Name], scope: KeyScope) => Diagnostics[Name];
} = {
  history: ({ interval_ms, rows }) => ({ interval_ms, samples: rows.map(sampleOf) }),
  hotkeys(report, scope) {
    const [keys, hidden] = shown(
      report.keys,
      ({ key }) => mayRead(scope, key),
      ({ perSecond, writesPerSecond, ...key }) => ({
        ...jsonKeyOfSample(key),
        per_second: Number(perSecond.toFixed(1)),
        write_share: Number((writesPerSecond / perSecond).toFixed(2)),
      }),
    );
    return { keys, ...hidden };
  },
  bigkeys(report, scope) {
    const [keys, hidden] = shown(
      report.keys,
      ({ key }) => mayRead(scope, key),
      ({ key, bytes }) => ({ ...jsonKeyOfSample({ key }), bytes }),
    );
    return { ...report, keys, ...hidden };
  },
  prefixes(report, scope) {
    const [prefixes, hidden] = shown(
      report.prefixes,
      ({ database, prefix }) =>
        scope.includesName(database, viewOf(Buffer.from(prefix, 'latin1')), 0, prefix.length),
      (row) => ({ ...row, prefix: Buffer.from(row.prefix, 'latin1').toString() }),
    );
    return { ...report, prefixes, ...hidden };
  },
  slowlog: ({ threshold_ms, requests }, scope) => ({
    threshold_ms,
    requests: requests.map(({ key, strong, ...request }) =>
      key !== undefined && mayRead(scope, key)
        ? { ...request, ...jsonKeyOfSample({ key, strong }) }
        : request,
    ),
  }),
  clients: (report) => report,
  apikeys: (report) => report,
  databases: (report) => report,
  logs: (report) => report,
  config: (report) => report,
};

export function present<Name extends Topic>(
  topic: Name,
  report: NodeReports[Name],
  readable: KeyScope,
): Diagnostics[Name] {
  return PRESENTERS[topic](report, readable);
}
