/** `orlop serve`: runs one node, or a local cluster with `--nodes`. */

import { systemClock } from '../../base/clock.js';
import { InputError } from '../../base/errors.js';
import { formatSizeExactly } from '../../base/sizes.js';
import { VERSION } from '../../base/version.js';
import { type Config, PORT_PROTOCOLS } from '../../config/config.js';
import type { SettingName } from '../../config/settings.js';
import { loadCheckedConfig } from '../checkedConfig.js';
import { type CliCommand, print, type RunningNode, type Shell, warn } from '../context.js';
import { EXIT } from '../exitCodes.js';
import { jsonText } from '../formatValue.js';
import { localStateDir, runLocalCluster } from '../localCluster.js';
import {
  addSettingFlags,
  extractSettings,
  loadCliConfig,
  type SettingFlags,
} from '../settingFlags.js';
import { type Service, serveUntilSignal } from '../shutdown.js';

/** These come first in the help, because the list of settings fills several screens. */
const EXAMPLES = `Examples:
  orlop serve                                 on 127.0.0.1:7700
  orlop serve --memory 512mb --data-dir data  keeps its keys over a restart
  orlop serve --resp-port 6379                also for Redis clients
  orlop serve --nodes 3                       a cluster of three on this machine, see orlop dev
  orlop serve --config orlop.yaml --name cache-1 --host 10.0.0.1
                                              one node of a cluster, see docs/production.md

"orlop config" takes the same flags and shows the settings; with --check it lists their problems.
SIGTERM and SIGINT drain in-flight requests and exit with 0. A further one exits immediately.
SIGHUP reloads the configuration file.
`;

function nodeUrl(config: Config, port: number): string {
  const host = config.host.includes(':') ? `[${config.host.replace(/[[\]]/g, '')}]` : config.host;
  return `${config.tls === undefined ? 'ws' : 'wss'}://${host}:${port}`;
}

function isTextLog(config: Config, shell: Shell): boolean {
  if (config.logFormat === 'auto') return shell.stdout.isTTY === true;
  return config.logFormat === 'text';
}

/** Settings that a local cluster assigns to each node; the user may not set them. */
const ASSIGNED_SETTINGS: readonly SettingName[] = ['name', 'gossip-port', 'join'];
/** Settings that differ per node, including those derived from the user's values. */
const PER_NODE_SETTINGS: ReadonlySet<string> = new Set<SettingName>([
  ...ASSIGNED_SETTINGS,
  'port',
  ...PORT_PROTOCOLS.map((name) => `${name}-port` as const),
  'data-dir',
  'state-dir',
  'log-file',
]);

/** The flags passed to every node. Logs default to text if this process has a terminal. */
function sharedFlags(shell: Shell<SettingFlags>): string[] {
  const { flags } = shell;
  const shared = Object.entries(extractSettings(flags)).filter(
    ([name]) => !PER_NODE_SETTINGS.has(name),
  );
  const text = flags.logFormat === undefined && shell.stdout.isTTY === true;
  return [
    ...shared.flatMap(([name, value]) => [`--${name}`, value]),
    ...(flags.config === undefined ? [] : ['--config', flags.config]),
    ...(text ? ['--log-format', 'text'] : []),
  ];
}

/** A line in the format of the node's JSON log. */
function jsonLogLine(config: Config, node: RunningNode, level: string, fields: object): string {
  const time = systemClock.nowMs();
  return jsonText({ level, time, node: node.name, cluster: config.cluster.cluster, ...fields });
}

/** Prints the startup line, as text or as a JSON log line depending on the log format. */
function announce(config: Config, node: RunningNode, shell: Shell): void {
  const url = nodeUrl(config, node.port);
  const consoleUrl = `${url.replace(/^ws/, 'http')}/console`;
  const { threads, protocolPorts = {} } = node;
  const { policy } = config;
  const memory = formatSizeExactly(config.memoryBytes);
  if (isTextLog(config, shell)) {
    const served = threads === 0 ? 'main thread' : `${threads} I/O thread${threads > 1 ? 's' : ''}`;
    print(shell, `orlop ${VERSION} listening on ${url} (${served}, ${memory}, ${policy})`);
    print(shell, `console: ${consoleUrl}`);
    for (const [name, port] of Object.entries(protocolPorts)) print(shell, `${name}: port ${port}`);
    return;
  }
  const fields = { version: VERSION, url, port: node.port, threads, memory, policy };
  const ports = Object.entries(protocolPorts).map(([name, port]) => [
    `${name.replace('-cluster', 'Cluster')}Port`,
    port,
  ]);
  const line = { ...fields, ...Object.fromEntries(ports), console: consoleUrl, msg: 'listening' };
  print(shell, jsonLogLine(config, node, 'info', line));
}

export function addNodesFlag(command: CliCommand, defaultValue?: string): CliCommand {
  return command.option(
    '--nodes <number>',
    'number of nodes to run as a local cluster',
    defaultValue,
  );
}

/** A node must keep running if its stdout is closed or the disk it goes to is full. */
function ignoreStdoutErrors({ stdout }: Shell): void {
  // Remove the handler that makes other commands exit on a write error.
  stdout.removeAllListeners('error');
  stdout.on('error', () => {});
}

/** Runs a local cluster of `--nodes` nodes, passing the other flags to each. */
export async function serveLocalCluster(shell: Shell<SettingFlags>): Promise<void> {
  const config = loadCheckedConfig(shell);
  const assigned = ASSIGNED_SETTINGS.find((name) => name in extractSettings(shell.flags));
  if (assigned !== undefined)
    throw new InputError(`--${assigned} cannot be set for a local cluster`);
  ignoreStdoutErrors(shell);
  const { port, protocolPorts, dataDir } = config;
  const nodes = Number(shell.flags.nodes);
  const stateDir = dataDir === undefined ? localStateDir(config, nodes) : undefined;
  const own = { port, protocolPorts, dataDir, stateDir, logFile: config.logOutputs.file?.path };
  const options = { ...own, nodes, flags: sharedFlags(shell) };
  if (!(await runLocalCluster(options, shell))) shell.setExitCode(EXIT.server);
}

async function serve(shell: Shell<SettingFlags>): Promise<void> {
  if (shell.flags.nodes !== undefined) return serveLocalCluster(shell);
  const load = (): Config => loadCliConfig(shell).config;
  const config = loadCheckedConfig(shell);
  ignoreStdoutErrors(shell);
  const start = async (): Promise<RunningNode> => {
    const node = await shell.startNode(config);
    announce(config, node, shell);
    return node;
  };
  // Container runtimes and journald mix standard error into the log, so it gets the same format.
  const notify: Service['notify'] = (node, level, msg) =>
    warn(shell, isTextLog(config, shell) ? msg : jsonLogLine(config, node, level, { msg }));
  await serveUntilSignal({ start, load, notify }, shell);
}

export function define(command: CliCommand): void {
  addNodesFlag(addSettingFlags(command))
    .description('Runs a node that serves WebSocket and HTTP on one port.')
    .addHelpText('before', EXAMPLES)
    .handle(serve);
}
