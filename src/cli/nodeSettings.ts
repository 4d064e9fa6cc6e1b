/** `orlop config get`, `set` and `reset`: the settings of running nodes. */
import { InputError } from '../base/errors.js';
import { parseChange, parseSettingName, type SettingsChange } from '../config/runningSettings.js';
import type { ByNode, Diagnostics, SettingsOutcome } from '../protocol/http/diagnostics.js';
import { ROUTE_BY_ID } from '../protocol/http/httpRoutes.js';
import { groupSettings } from '../protocol/http/settingGroups.js';
import { addConnectionFlags, type ConnectionFlags } from './connectionFlags.js';
import {
  type CliCommand,
  print,
  printResult,
  reportOmissions,
  type Shell,
  silentNodes,
  warn,
} from './context.js';
import { EXIT } from './exitCodes.js';
import { jsonText } from './formatValue.js';
import { fetchFromAnyNode, fetchFromNode, pickReachableNode } from './nodeHttp.js';
import { formatTable } from './table.js';

type Flags = ConnectionFlags & { readonly node?: string };
type Report = ByNode<Diagnostics['config']>;

function select(report: Report, names: readonly string[], only: string | undefined): Report {
  const isSelected = (node: string): boolean => only === undefined || node === only;
  const nodes = report.nodes
    .filter(({ node }) => isSelected(node))
    .map(({ node, settings }) => ({
      node,
      settings: settings.filter(({ name }) => names.length === 0 || names.includes(name)),
    }));
  const unreachable = report.unreachable.filter(isSelected);
  if (nodes.length + unreachable.length === 0) throw new InputError(`${only} is not a member`);
  return { ...report, nodes, unreachable };
}

async function get(shell: Shell<Flags>, texts: readonly string[]): Promise<void> {
  const names = texts.map(parseSettingName);
  const all = await fetchFromAnyNode<Report>(ROUTE_BY_ID.getSettings.path, shell);
  const report = select(all, names, shell.flags.node);
  reportOmissions(shell, silentNodes(report.unreachable));
  if (report.nodes.length === 0) shell.setExitCode(EXIT.connection);
  if (shell.flags.json) return print(shell, jsonText(report));
  const rows = groupSettings(report.nodes).flatMap(({ name, dynamic, variants }) =>
    variants.map(({ value, origin, nodes, configured, after_restart }) => [
      name,
      value || '-',
      origin,
      nodes.join(','),
      dynamic ? 'at run time' : 'by restart',
      configured === '' ? '-' : (configured ?? ''),
      after_restart === '' ? '-' : (after_restart ?? ''),
    ]),
  );
  const titles = ['SETTING', 'VALUE', 'ORIGIN', 'NODES', 'CHANGES', 'CONFIGURED', 'AFTER RESTART'];
  print(shell, formatTable([titles, ...rows]));
}

async function change(settings: SettingsChange, shell: Shell<Flags>): Promise<void> {
  parseChange(settings);
  const target = await pickReachableNode(ROUTE_BY_ID.whoAmI.path, shell);
  const request = { method: 'POST', body: { settings, node: shell.flags.node } };
  const { path } = ROUTE_BY_ID.changeSettings;
  const result = await fetchFromNode<SettingsOutcome>(path, target, request);
  const { nodes } = result;
  const rows = nodes.map(({ node, outcome, reason = '' }) => [node, outcome, reason]);
  printResult(shell, result, formatTable(rows));
  const unsaved = nodes.filter(({ saved }) => saved === false);
  if (unsaved.length > 0 && !shell.flags.json) {
    const names = unsaved.map(({ node }) => node).join(', ');
    warn(shell, `a restart undoes this on ${names}: only a writable data directory keeps a change`);
  }
  if (nodes.some(({ outcome }) => outcome !== 'changed')) shell.setExitCode(EXIT.server);
}

function parsePairs(words: readonly string[]): SettingsChange {
  if (words.length % 2 !== 0) throw new InputError('expected NAME VALUE [NAME VALUE…]');
  const pairs = words.flatMap((name, at) => (at % 2 === 0 ? [[name, words[at + 1]]] : []));
  const settings = Object.fromEntries(pairs);
  if (Object.keys(settings).length < pairs.length) throw new InputError('a setting is given twice');
  return settings;
}

export function defineNodeSettings(parent: CliCommand): void {
  const define = (name: string, description: string): CliCommand =>
    addConnectionFlags(parent.command(name))
      .description(description)
      .option('--node <name>', 'only this node; by default all members');
  define('get', 'Shows the settings of running nodes.')
    .argument('[names...]', 'by default, all settings')
    .handle(get);
  define('set', 'Changes settings of running nodes. A data directory keeps the change.')
    .argument('<name value...>', 'one or more settings, each followed by its value')
    .handle((shell: Shell<Flags>, words: string[]) => change(parsePairs(words), shell));
  define('reset', 'Returns settings of running nodes to their configured values.')
    .argument('<names...>', 'one or more settings')
    .handle((shell: Shell<Flags>, names: string[]) =>
      change(Object.fromEntries(names.map((name) => [name, null])), shell),
    );
}
