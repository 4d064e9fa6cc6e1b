/**
 * Decommissions a stopping node whose StatefulSet was scaled down (docs/operating/kubernetes.md).
 * The kubelet sends the same signal for a restart, so the node reads the StatefulSet. When in doubt
 * it stays a member: it then keeps its data, and the cluster replaces it after `replace-after` if
 * it does not return.
 *
 * Not a preStop command, which would need an administrator's credentials and memory for a second
 * process. Not a Helm hook, which sees neither `kubectl scale` nor the plain manifests. Not an
 * operator, which is another program to run and to trust.
 */
import { messageOf } from '../base/errors.js';
import type { Logger } from '../base/logger.js';
import { sleep, type Timers } from '../base/timers.js';
import { callApi, field, malformed, readJson } from '../cluster/discovery/httpApi.js';
import { HttpStatusError, pauseAfter } from '../cluster/discovery/httpStatusError.js';
import { credentialsOf, namespaceUrl } from '../cluster/discovery/kubernetes.js';
import type { Decommission } from '../cluster/metadata/decommission.js';
import type { KubernetesConfig, StatefulSetPod } from '../config/config.js';
import type { Environment } from '../config/variables.js';

const REQUEST_TIMEOUT_MS = 3_000;
const POLL_MS = 2_000;
/** With the two times above, an unreachable API server delays a stop by at most 18 s. */
const ATTEMPTS = 4;
/** A server that asks for a longer pause is not asked again: the grace period is running. */
const MAX_PAUSE_MS = 8_000;
const ACCESS_HINT = 'the service account must be allowed to get the StatefulSet';

/** `all-stop`: the StatefulSet is deleted or scaled to zero, so no node could take over data. */
export type PodFate = 'restart' | 'scale-down' | 'all-stop';

/** Throws if `statefulSet` is malformed. */
export function podFateOf(statefulSet: unknown, ordinal: number): PodFate {
  const spec = field(statefulSet, 'spec');
  const replicas = field(spec, 'replicas');
  const start = field(field(spec, 'ordinals'), 'start') ?? 0;
  if (typeof replicas !== 'number' || typeof start !== 'number') throw malformed('no replicas');
  const isDeleted = Boolean(field(field(statefulSet, 'metadata'), 'deletionTimestamp'));
  if (isDeleted || replicas === 0) return 'all-stop';
  return ordinal >= start && ordinal < start + replicas ? 'restart' : 'scale-down';
}

/** Rejects unless the API server responds with the StatefulSet, or says that there is none. */
export async function readPodFate(
  config: KubernetesConfig,
  { name, ordinal }: StatefulSetPod,
  environment: Environment,
  timers: Timers,
): Promise<PodFate> {
  const request = {
    url: `${namespaceUrl(config, environment, 'apps/v1')}/statefulsets/${name}`,
    ...credentialsOf(config),
    timeoutMs: REQUEST_TIMEOUT_MS,
    timers,
    accessHint: ACCESS_HINT,
  };
  try {
    return podFateOf(await callApi(request, readJson), ordinal);
  } catch (error) {
    if (error instanceof HttpStatusError && error.status === 404) return 'all-stop';
    throw error;
  }
}

export interface ScaleDownDeps {
  readonly readFate: () => Promise<PodFate>;
  readonly decommission: Pick<Decommission, 'start' | 'done'>;
  readonly timers: Timers;
  readonly log: Logger;
}

/** Uninstalling a release deletes the service account and its role while the pods still run. */
function isDenied(error: unknown): boolean {
  return error instanceof HttpStatusError && [401, 403].includes(error.status);
}

async function readFateWithRetries(deps: ScaleDownDeps): Promise<PodFate> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await deps.readFate();
    } catch (error) {
      const pauseMs = pauseAfter(error, POLL_MS);
      if (isDenied(error) || attempt === ATTEMPTS || pauseMs > MAX_PAUSE_MS) throw error;
      await sleep(deps.timers, pauseMs);
    }
  }
}

/** Has no deadline of its own: the kubelet kills the node at the end of the grace period. */
async function leave({ readFate, decommission, timers, log }: ScaleDownDeps): Promise<void> {
  const hasLeft = decommission.done.then(() => true);
  let lastRefusal: string | undefined;
  let pauseMs = POLL_MS;
  for (;;) {
    // A refusal can end, for example when a majority is reachable again.
    const reason = decommission.start();
    if (reason !== undefined && reason !== lastRefusal) {
      log.warn({ reason }, 'decommissioning was refused; retrying');
    }
    lastRefusal = reason;
    if (await Promise.race([hasLeft, sleep(timers, pauseMs)])) return;
    const outcome: unknown = await readFate().catch((error: unknown) => error);
    pauseMs = pauseAfter(outcome, POLL_MS);
    // Scaling up again is no reason to give up: the node would return as a standby.
    if (outcome === 'all-stop' || isDenied(outcome)) {
      log.warn({}, 'the StatefulSet is gone or has no replicas; stopping without decommissioning');
      return;
    }
  }
}

/** Resolves when the node may stop. Never rejects. */
export async function leaveIfScaledDown(deps: ScaleDownDeps): Promise<void> {
  const { log } = deps;
  const fate = await readFateWithRetries(deps).catch((error: unknown) => {
    log.warn({ error: messageOf(error) }, 'failed to read the StatefulSet; assuming a restart');
  });
  if (fate === 'scale-down') {
    log.info({}, 'the StatefulSet was scaled down; decommissioning this node before it stops');
    await leave(deps);
  } else if (fate !== undefined) {
    log.info({ cause: fate }, 'this is no scale-down; stopping without decommissioning');
  }
}
