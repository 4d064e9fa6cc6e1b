/** `orlop hotkeys`, `bigkeys`, `slowlog` and `clients`: the diagnostics of all nodes as a table. */
import { formatDuration } from '../../base/durations.js';
import { systemRandom } from '../../base/random.js';
import type {
  ByNode,
  ClientDescription,
  Diagnostics,
  OptionalKey,
} from '../../protocol/http/diagnostics.js';
import { combineBigKeys, combineHotKeys, describeBigKeys } from '../../protocol/http/keyReports.js';
import { HIDDEN_KEYS_NOTE } from '../../protocol/http/omissions.js';
import { describeWait } from '../../protocol/http/waitCauses.js';
import { addConnectionFlags, type ConnectionFlags, scopeOption } from '../connectionFlags.js';
import {
  type CliCommand,
  print,
  reportOmissions,
  type Shell,
  silentNodes,
  warn,
} from '../context.js';
import { jsonText, printable } from '../formatValue.js';
import { fetchFromAnyNode } from '../nodeHttp.js';
import { formatTable } from '../table.js';

type Topic = 'hotkeys' | 'bigkeys' | 'slowlog' | 'clients';
type Flags = ConnectionFlags & { readonly scope: string; readonly sample?: boolean };

interface Row {
  /** Rows are printed from the highest rank down. */
  readonly rank: number;
  /** The node, or all nodes that list a key. */
  readonly node: string;
  readonly cells: readonly (string | number)[];
}

interface View<Report> {
  readonly description: string;
  readonly columns: readonly string[];
  readonly rows: (nodes: ByNode<Report>['nodes']) => Row[];
  /** Remarks on what the rows leave out. */
  readonly notes?: (nodes: ByNode<Report>['nodes']) => string[];
}

function keyCell({ key = '-', key_truncated, database, strong }: OptionalKey): string {
  const place = strong ? ' (strong)' : database ? ` (database ${database})` : '';
  return `${key}${key_truncated ? '…' : ''}${place}`;
}

const estimate = (value: number): string => `~${Number(value.toPrecision(2))}`;

function slowRow(node: string, request: Diagnostics['slowlog']['requests'][number]): Row {
  const { time_ms, duration_ms, protocol, command, batch, client } = request;
  const time = new Date(time_ms).toISOString();
  const wait = describeWait(request);
  const cells = [time, duration_ms, wait, protocol, command, batch, client, keyCell(request)];
  return { rank: time_ms, node, cells };
}

function clientRow(node: string, client: ClientDescription): Row {
  const { protocol, kind, address, user, key_id, age_ms, frames, buffered_bytes, name } = client;
  const age = formatDuration(age_ms - (age_ms % 1000));
  const login = [user ?? '-', key_id ?? '-'];
  const cells = [protocol, kind, address, ...login, age, frames, buffered_bytes, name];
  return { rank: frames, node, cells };
}

const VIEWS: { readonly [Name in Topic]: View<Diagnostics[Name]> } = {
  hotkeys: {
    description: 'Lists the most requested keys of about the last minute, estimated from a sample.',
    columns: ['REQUESTS/S', 'WRITES', 'KEY'],
    rows: (nodes) =>
      combineHotKeys(nodes).map(({ node, per_second: rate, write_share: share, ...key }) => {
        const cells = [estimate(rate), `${estimate(100 * share)}%`, keyCell(key)];
        return { rank: rate, node, cells };
      }),
  },
  bigkeys: {
    description: 'Lists the largest values. It scans all keys, in small steps.',
    columns: ['BYTES', 'KEY'],
    rows: (nodes) =>
      combineBigKeys(nodes).map(({ node, bytes, ...key }) => {
        return { rank: bytes, node, cells: [bytes, keyCell(key)] };
      }),
    notes: (nodes) => [describeBigKeys(nodes)],
  },
  slowlog: {
    description: 'Lists the latest requests that took at least the node’s --slowlog-threshold.',
    columns: ['TIME', 'MS', 'WAITED FOR', 'PROTOCOL', 'COMMAND', 'BATCH', 'CLIENT', 'KEY'],
    rows: (nodes) => nodes.flatMap(({ node, requests }) => requests.map((it) => slowRow(node, it))),
  },
  clients: {
    description: 'Lists the connections of clients and peers, the most active first.',
    columns: ['PROTOCOL', 'KIND', 'ADDRESS', 'USER', 'KEY ID', 'AGE', 'FRAMES', 'BUFFERED', 'NAME'],
    rows: (nodes) => nodes.flatMap(({ node, clients }) => clients.map((it) => clientRow(node, it))),
    notes: (nodes) =>
      nodes
        .filter(({ total, clients }) => total > clients.length)
        .map((it) => `${it.node}: listed ${it.clients.length} of ${it.total} connections`),
  },
};

/** Each request advances the scan of each node. */
async function scanAllKeys(path: string, shell: Shell<Flags>) {
  const scanPath = `${path}&scan=${systemRandom.below(2 ** 32)}`;
  const next = () => fetchFromAnyNode<ByNode<Diagnostics['bigkeys']>>(scanPath, shell);
  let document = await next();
  while (document.nodes.some(({ complete }) => complete === false)) document = await next();
  return document;
}

async function show<Name extends Topic>(topic: Name, shell: Shell<Flags>): Promise<void> {
  const path = `/v1/diagnostics/${topic}?scope=${shell.flags.scope}`;
  const isScan = topic === 'bigkeys' && !shell.flags.sample;
  const fetched = isScan ? scanAllKeys(path, shell) : fetchFromAnyNode(path, shell);
  const document = (await fetched) as ByNode<Diagnostics[Name]>;
  const { nodes, unreachable } = document;
  if (shell.flags.json) print(shell, jsonText(document));
  else printTable(topic, nodes, shell);
  const hidden = nodes.some((it) => 'hidden' in it) ? [HIDDEN_KEYS_NOTE] : [];
  reportOmissions(shell, [...hidden, ...silentNodes(unreachable)]);
}

function printTable<Name extends Topic>(
  topic: Name,
  nodes: ByNode<Diagnostics[Name]>['nodes'],
  shell: Shell,
): void {
  const view: View<Diagnostics[Name]> = VIEWS[topic];
  const rows = view
    .rows(nodes)
    .sort((a, b) => b.rank - a.rank)
    .map(({ node, cells }) => [node, ...cells].map(printable));
  print(shell, formatTable([['NODE', ...view.columns], ...rows]));
  for (const note of view.notes?.(nodes) ?? []) warn(shell, note);
}

/** Defines the command that has the name of `command`. */
export function define(command: CliCommand): void {
  const topic = command.name() as Topic;
  const examples = ['', ' --scope node', ' --json | jq .nodes'].map((it) => `orlop ${topic}${it}`);
  if (topic === 'bigkeys') command.option('--sample', 'look at only 20,000 keys of each node');
  addConnectionFlags(command)
    .addOption(scopeOption())
    .description(VIEWS[topic].description)
    .addHelpText('after', `\nExamples:\n  ${examples.join('\n  ')}`)
    .handle((shell: Shell<Flags>) => show(topic, shell));
}
