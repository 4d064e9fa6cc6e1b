/** Applies changed dynamic settings to the parts of a running node. */
import { isDeepStrictEqual } from 'node:util';
import type { Logger } from 'pino';
import type { ClusterNode } from '../cluster/clusterNode.js';
import type { RecoveryGate } from '../cluster/repair/rejoin/recoveryGate.js';
import type { Config } from '../config/config.js';
import { openFilesMax } from '../config/machine.js';
import type { DataLog } from '../persistence/dataLog.js';
import { limitsOf } from '../pipeline/limits.js';
import type { ServerThread } from '../server/serverThread.js';
import type { KeyspaceNotifier } from '../services/pubsub/keyspaceNotifier.js';
import type { NodeSecurity } from './nodeSecurity.js';
import { checkConnectionLimit } from './startupChecks.js';
import type { Supervisor } from './supervisor.js';

export interface NodeParts {
  readonly log: Logger;
  readonly security: NodeSecurity;
  /** The main thread's. */
  readonly thread: ServerThread;
  /** The number of I/O threads. */
  readonly threads: number;
  readonly notifier: KeyspaceNotifier;
  readonly supervisor: Supervisor | undefined;
  readonly dataLog: DataLog | undefined;
  readonly cluster: ClusterNode | undefined;
  readonly recoveryGate: RecoveryGate | undefined;
}

/** Resolves once all threads follow `next`. If it rejects, no setting has changed. */
export async function reconfigure(parts: NodeParts, next: Config, previous: Config): Promise<void> {
  const { log, security, thread, supervisor, dataLog, cluster, recoveryGate } = parts;
  const { store } = thread;
  const { quotas = [] } = next;
  const hasNewQuotas = !isDeepStrictEqual(next.quotas, previous.quotas);
  // The steps that can fail come first.
  if (hasNewQuotas) store.checkQuotas(quotas);
  if (previous.fsync === 'always' && next.fsync !== 'always') recoveryGate?.allowAcksBeforeSync();
  security.configure(next);

  log.level = next.logLevel;
  parts.notifier.configure(next.keyspaceEvents);
  if (hasNewQuotas) store.setQuotas(quotas);
  if (dataLog !== undefined) dataLog.walState.fsync = next.fsync;
  if (cluster !== undefined) {
    cluster.rebalancer.setRate(next.cluster.migrationBytesPerSecond);
    cluster.splitter.thresholdPercent = next.cluster.rebalancePercent;
  }
  const limits = limitsOf(next, parts.threads, openFilesMax());
  if (next.maxConnections !== previous.maxConnections) checkConnectionLimit(next, limits, log);
  thread.setLimits(limits);
  await supervisor?.sendLimits();
}
