/**
 * Runs a cluster on this machine. Each node is a separate process, as in production, and its output
 * is prefixed with its name. Nodes have their own process groups, so Ctrl-C reaches only this
 * process, which then stops them gracefully. If this process dies, the nodes see their IPC channel
 * close and exit too.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { basename, dirname } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { formatDatabases } from '../base/databases.js';
import { InputError } from '../base/errors.js';
import { type Config, defaultUnsharded, type ProtocolPorts } from '../config/config.js';
import { stateDirOf } from '../config/stateFolder.js';
import { isPortFree } from '../server/listeners/freePort.js';
import { type Context, print, warn } from './context.js';
import { closedTerminals, onShutdownSignal } from './shutdown.js';

/** Port spacing between nodes. Each uses one port for clients and the next for gossip. */
const PORT_STEP = 10;
const MAX_NODES = 16;

export interface LocalClusterOptions {
  readonly nodes: number;
  /** Client port of the first node. */
  readonly port: number;
  /** Those of the first node. */
  readonly protocolPorts?: ProtocolPorts | undefined;
  /** `serve` flags shared by all nodes. */
  readonly flags: readonly string[];
  /** If set, each node gets its own subdirectory. */
  readonly dataDir: string | undefined;
  /** See `localStateDir`. */
  readonly stateDir?: string | undefined;
  /** If set, each node gets its own file, whose name starts with the node's. */
  readonly logFile?: string | undefined;
}

interface NodeProcess {
  readonly child: ChildProcess;
  readonly exited: Promise<boolean>;
}

/**
 * Where the nodes keep their state. A cluster keeps the layout with which it was formed, so each
 * layout has its own folder. Otherwise the flags of an earlier run would override the new ones.
 */
export function localStateDir(config: Config, nodes: number): string | undefined {
  const { replicas, strategy, partitioner, strongShards } = config.cluster;
  const unsharded =
    config.cluster.unsharded ?? defaultUnsharded(partitioner, [config.protocolPorts ?? {}]);
  const layout = [nodes, replicas, strategy, partitioner, strongShards, formatDatabases(unsharded)];
  try {
    return `${stateDirOf(config)}/nodes-${layout.join('-')}`;
  } catch {
    // The user has no home, which the nodes report when they have something to keep.
    return undefined;
  }
}

/** The `serve` flags of the node with index `at`. */
export function nodeFlags(options: LocalClusterOptions, at: number): string[] {
  const { nodes, port, flags, dataDir, stateDir, logFile } = options;
  const portOf = (index: number): number => port + PORT_STEP * index;
  const join = Array.from({ length: nodes }, (_, index) => `127.0.0.1:${portOf(index) + 1}`);
  const name = `node-${at + 1}`;
  return [
    ...flags,
    ...['--name', name, '--port', String(portOf(at)), '--gossip-port', String(portOf(at) + 1)],
    ...Object.entries(options.protocolPorts ?? {}).flatMap(([protocol, first]) => [
      `--${protocol}-port`,
      String(first === 0 ? 0 : first + PORT_STEP * at),
    ]),
    ...['--join', join.join(',')],
    ...(dataDir === undefined ? [] : ['--data-dir', `${dataDir}/${name}`]),
    ...(stateDir === undefined ? [] : ['--state-dir', stateDir]),
    ...(logFile ? ['--log-file', `${dirname(logFile)}/${name}-${basename(logFile)}`] : []),
  ];
}

function forwardOutput(stream: Readable | null, name: string, context: Context): void {
  if (stream === null) return;
  createInterface({ input: stream }).on('line', (line) => print(context, `${name} | ${line}`));
}

function spawnNode(options: LocalClusterOptions, at: number, context: Context): NodeProcess {
  const args = [...process.execArgv, process.argv[1] ?? '', 'serve', ...nodeFlags(options, at)];
  const name = `node-${at + 1}`;
  const child = spawn(process.execPath, args, {
    // One node's state is not the state of the service, so no node may notify systemd.
    env: { ...context.environment, NOTIFY_SOCKET: undefined },
    detached: true,
    stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
  });
  forwardOutput(child.stdout, name, context);
  forwardOutput(child.stderr, name, context);
  const exited = new Promise<boolean>((resolve) => {
    child.once('error', (error) => {
      warn(context, `${name} failed to start: ${error.message}`);
      resolve(false);
    });
    child.once('close', (code, signal) => {
      warn(context, `${name} exited with ${signal ?? code}`);
      resolve(code === 0);
    });
  });
  return { child, exited };
}

/**
 * Forwards the first signal as SIGTERM and later ones as SIGKILL. SIGHUP is forwarded as it is, so
 * that the nodes reload, unless the terminal is closed. Closing it sends several.
 */
function forwardSignals(processes: readonly NodeProcess[], context: Context): () => void {
  let count = 0;
  return onShutdownSignal((signal) => {
    if (count > 0 && signal === 'SIGHUP') return;
    const isReload = signal === 'SIGHUP' && closedTerminals(context).length === 0;
    const forwarded = isReload ? signal : count++ === 0 ? 'SIGTERM' : 'SIGKILL';
    for (const { child } of processes) child.kill(forwarded);
  });
}

/**
 * Checks all ports before starting any node. If an unrelated node occupied a gossip port, the
 * others would add it as a member and leave it stranded in their cluster when they stop.
 */
async function requirePorts({ nodes, port }: LocalClusterOptions): Promise<void> {
  for (let at = 0; at < nodes; at++) {
    const clientPort = port + PORT_STEP * at;
    const isAvailable =
      (await isPortFree(clientPort, 'tcp')) && (await isPortFree(clientPort + 1, 'udp'));
    if (isAvailable) continue;
    throw new InputError(
      `node-${at + 1} needs ports ${clientPort} and ${clientPort + 1}: set --port`,
    );
  }
}

/** Runs until all nodes have exited, and returns whether all of them exited with 0. */
export async function runLocalCluster(
  options: LocalClusterOptions,
  context: Context,
): Promise<boolean> {
  const { nodes, port } = options;
  if (!Number.isInteger(nodes) || nodes < 1 || nodes > MAX_NODES) {
    throw new InputError(`--nodes must be an integer from 1 to ${MAX_NODES}`);
  }
  if (port < 1 || port + PORT_STEP * nodes > 65_535) {
    throw new InputError('a local cluster needs a fixed port range below 65536: set --port');
  }
  await requirePorts(options);
  const processes = Array.from({ length: nodes }, (_, at) => spawnNode(options, at, context));
  const unlisten = forwardSignals(processes, context);
  const results = await Promise.all(processes.map(({ exited }) => exited));
  unlisten();
  return results.every((succeeded) => succeeded);
}
