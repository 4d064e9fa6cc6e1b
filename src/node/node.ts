/** The entry point `orlop/server`: checks a configuration, loads the store and starts a node. */

import { systemRuntime } from '../base/runtime.js';
import { systemTimers } from '../base/timers.js';
import { resolveHost } from '../cluster/discovery/dns.js';
import { expectedNodeName } from '../cluster/network.js';
import { bindHost, checkProtectedMode } from '../config/bindAddress.js';
import type { Config, PortProtocol, ProtocolPorts } from '../config/config.js';
import { withSavedSettings } from '../config/savedSettings.js';
import { checkPlaintext } from '../config/tlsSettings.js';
import { TlsReloader } from '../security/tlsReloader.js';
import { chooseListener } from '../server/listeners/chooseListener.js';
import type { Store } from '../store/store.js';
import { openStore } from './durableStore.js';
import { NodeLogging } from './logging/nodeLogging.js';
import { NodeSecurity } from './nodeSecurity.js';
import { type EarlyParts, RunningNode } from './runningNode.js';
import { nodeStatusOf, openServiceNotifier } from './serviceNotifier.js';
import { withStateFolder } from './stateFolder.js';
import { createIoWorker } from './supervisor.js';
import { checkDirectoryVersion } from './versionChecks.js';

export type { Config } from '../config/config.js';
export { configFromFlags } from '../config/load.js';

/** A running node. */
export interface Node {
  /** The `name` setting, the name saved in the data directory, or `HOSTNAME-PORT`. */
  readonly name: string;
  /** The TCP port actually bound, also when port 0 was configured. */
  readonly port: number;
  /** The ports bound for gRPC, Thrift and RESP, if they are on. */
  readonly protocolPorts: ProtocolPorts;
  /** The UDP gossip port, or 0 if gossip is disabled. */
  readonly gossipPort: number;
  /** The number of I/O threads, or 0 if the main thread serves all connections. */
  readonly threads: number;
  /** How long `close` may take, which depends on the current memory. */
  readonly shutdownTimeoutMs: number;
  /** Resolves on a fatal error, which has already been logged. Call `close` afterwards. */
  readonly failure: Promise<Error>;
  /** Resolves when the node has been decommissioned. Call `close` afterwards. */
  readonly decommissioned: Promise<void>;
  /**
   * Decommissions the node if `kubernetes-statefulset` no longer includes its pod, which takes as
   * long as the migration. Otherwise does nothing. Call it before `close`. Never rejects.
   */
  leaveIfScaledDown(): Promise<void>;
  /**
   * Applies the dynamic settings of the configuration that `load` returns, and logs those that need
   * a restart. If `load` throws, nothing changes. Never rejects.
   */
  reload(load: () => Config): Promise<void>;
  /** Drains in-flight requests for at most `drainMs`, closes connections and frees resources. */
  close(): Promise<void>;
}

export interface StartOptions {
  /**
   * Reports the node's state to systemd if `NOTIFY_SOCKET` is set. Off by default, because an
   * application that embeds a node decides for itself when it is ready.
   */
  readonly notifySystemd?: boolean;
  /**
   * Sends an uncaught exception to the log outputs before it ends the process. Off by default,
   * because an application that embeds a node handles its own exceptions.
   */
  readonly logCrashes?: boolean;
  /** For `orlop/testing`, which resets the store. It is no part of the public API. */
  readonly onStore?: (store: Store) => void;
}

/** Starts a node. Throws `InputError` for problems that the user must fix. */
export async function startNode(given: Config, options: StartOptions = {}): Promise<Node> {
  checkProtectedMode(given);
  checkPlaintext(given);
  const config = withStateFolder(withSavedSettings(given));
  checkDirectoryVersion(config);
  const name = expectedNodeName(config, config.port);
  const logging = await NodeLogging.open(config, name, systemTimers);
  if (options.logCrashes) logging.logCrashes();
  const { log } = logging;
  const notifier =
    options.notifySystemd && process.env.NOTIFY_SOCKET
      ? openServiceNotifier(systemTimers, log)
      : undefined;
  let security: NodeSecurity | undefined;
  let tls: TlsReloader | undefined;
  try {
    // A broken file must stop the start now, and not after the data log has been replayed.
    security = new NodeSecurity(config, log, systemRuntime);
    tls = config.tls && new TlsReloader(config.tls, systemRuntime, log);
    // A name may have several addresses, and TCP and UDP must use the same one.
    const host = await resolveHost(bindHost(config));
    return await loadAndListen({ ...config, host }, { logging, notifier, tls, security }, options);
  } catch (error) {
    security?.stop();
    tls?.stop();
    await notifier?.close();
    await logging.close();
    throw error;
  }
}

async function loadAndListen(
  config: Config,
  parts: EarlyParts,
  options: StartOptions,
): Promise<Node> {
  const { logging, notifier, tls } = parts;
  const choice = await chooseListener(config, logging.log);
  // The threads load their code while the data log is replayed, which shortens a restart.
  const protocols = Object.keys(config.protocolPorts ?? {}) as PortProtocol[];
  const workers = Array.from({ length: choice.threads }, (_, at) =>
    createIoWorker({ lane: at + 1, listener: choice.factory.name, protocols }),
  );
  let node: RunningNode | undefined;
  try {
    const durable = await openStore(config, choice.threads, logging.log, tls?.current);
    options.onStore?.(durable.store);
    node = new RunningNode(config, { ...parts, ...choice, ...durable, workers });
    await node.start();
  } catch (error) {
    await node?.destroy();
    for (const worker of workers) void worker.terminate();
    throw error;
  }
  notifier?.ready(() => nodeStatusOf(node.notReadyReason));
  return node;
}
