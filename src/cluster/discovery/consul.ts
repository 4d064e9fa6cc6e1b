/**
 * Registers this node with the local Consul agent, and follows the service's instances with
 * blocking queries: https://developer.hashicorp.com/consul/api-docs/features/blocking
 *
 * The check is a TTL check, so the agent needs no access to the node. It is `passing` while the
 * node is ready, `warning` while it runs but is not ready, and `critical` once heartbeats stop.
 * Instances in every state are seeds: nodes become ready only after finding each other, and a node
 * whose agent has failed may still be in a running cluster.
 */
import type { IncomingMessage } from 'node:http';
import { messageOf } from '../../base/errors.js';
import { endpointOf, parseHostPort } from '../../base/hosts.js';
import type { ConsulConfig } from '../../config/config.js';
import { readPemFile, readTokenFile } from '../../config/readFile.js';
import type { SeedSource } from './discovery.js';
import { type ApiRequest, callApi, field, listField, malformed, readJson } from './httpApi.js';
import {
  PROVIDER_SEEDS_MAX,
  type ProviderDeps,
  type ProviderTask,
  providerSource,
  type TaskContext,
  throttledWarning,
} from './provider.js';

const REQUEST_TIMEOUT_MS = 10_000;
/** The longest that an unresponsive agent can delay a shutdown. */
const DEREGISTER_TIMEOUT_MS = 1_000;
const HEARTBEAT_INTERVAL_MS = 3_000;
const CHECK_TTL = '15s';
/** Removes the instance of a node that crashed. Consul allows no less. */
const DEREGISTER_AFTER = '1m';
/** Consul adds up to a sixteenth, which the request timeout covers. */
const WAIT_SECONDS = 60;
const ACCESS_HINT = 'consul-token needs service:write for the service, and node:read';

export interface ConsulDeps extends ProviderDeps {
  readonly cluster: string;
  /** This node's advertised `HOST:GOSSIP_PORT`. */
  readonly gossipAddress: string;
  /** Where clients reach this node. */
  readonly clientAddress: { readonly host: string; readonly port: number };
  readonly isReady: () => boolean;
}

type RequestOptions = Pick<ApiRequest, 'method' | 'body' | 'signal'> & { timeoutMs?: number };

function agentRequest(
  { url, token, tokenFile, caFile }: ConsulConfig,
  { runtime }: ProviderDeps,
  path: string,
  options: RequestOptions,
): ApiRequest {
  const current = tokenFile === undefined ? token : readTokenFile(tokenFile);
  return {
    url: `${url}/v1/${path}`,
    headers: current === undefined ? {} : { 'x-consul-token': current },
    ca: caFile === undefined ? undefined : readPemFile(caFile, 'Consul CA file'),
    timeoutMs: REQUEST_TIMEOUT_MS,
    timers: runtime.timers,
    accessHint: ACCESS_HINT,
    ...options,
  };
}

/** Each run is a heartbeat, or a registration if the last run failed. */
class Registration implements ProviderTask {
  readonly name = 'Consul registration';
  readonly intervalMs = HEARTBEAT_INTERVAL_MS;
  readonly listsThisNode = true;
  readonly #config: ConsulConfig;
  readonly #deps: ConsulDeps;
  readonly #id: string;
  #isRegistered = false;
  #mayBeRegistered = false;

  constructor(config: ConsulConfig, deps: ConsulDeps) {
    this.#config = config;
    this.#deps = deps;
    // Not the node name: a node that is refused for a duplicate name must not replace the other.
    this.#id = `${config.service}-${deps.gossipAddress.replace(/[^\w.]/g, '-')}`;
  }

  async run({ signal }: TaskContext): Promise<void> {
    const Status = this.#deps.isReady() ? 'passing' : 'warning';
    const wasRegistered = this.#isRegistered;
    // The status for an unknown check depends on Consul's version, so any failure may mean that.
    this.#isRegistered = false;
    this.#mayBeRegistered = true;
    if (!wasRegistered) {
      await this.#put('service/register', { body: this.#definition(Status), signal });
    }
    await this.#put(`check/update/service:${this.#id}`, { body: { Status }, signal });
    this.#isRegistered = true;
  }

  async deregister(): Promise<void> {
    if (!this.#mayBeRegistered) return;
    try {
      await this.#put(`service/deregister/${this.#id}`, { timeoutMs: DEREGISTER_TIMEOUT_MS });
    } catch (error) {
      this.#deps.log.warn(
        { reason: messageOf(error) },
        'failed to deregister from Consul; the instance is removed after its check expires',
      );
    }
  }

  #definition(Status: string): object {
    const { cluster, gossipAddress, clientAddress } = this.#deps;
    return {
      ID: this.#id,
      Name: this.#config.service,
      Address: clientAddress.host,
      Port: clientAddress.port,
      Meta: { orlop_cluster: cluster, orlop_gossip: gossipAddress },
      Check: { TTL: CHECK_TTL, Status, DeregisterCriticalServiceAfter: DEREGISTER_AFTER },
    };
  }

  async #put(path: string, options: RequestOptions): Promise<void> {
    const put = { method: 'PUT', ...options } as const;
    await callApi(agentRequest(this.#config, this.#deps, `agent/${path}`, put), async () => {});
  }
}

/** The gossip address of an instance, unless it is not a node of `cluster`. */
function seedOf(instance: unknown, cluster: string): string[] {
  const service = field(instance, 'Service');
  if (typeof field(service, 'ID') !== 'string') throw malformed('not a service instance');
  const meta = field(service, 'Meta');
  const address = field(meta, 'orlop_gossip');
  if (field(meta, 'orlop_cluster') !== cluster || typeof address !== 'string') return [];
  const parts = parseHostPort(address);
  return parts?.port === undefined ? [] : [endpointOf(parts.host, parts.port)];
}

function isCritical(instance: unknown): boolean {
  return listField(instance, 'Checks').some((check) => field(check, 'Status') === 'critical');
}

/** Instances on failed agents stay for days, so critical ones must not displace the others. */
function seedsOf(instances: readonly unknown[], cluster: string): string[] {
  const seeds = (critical: boolean): string[] =>
    instances
      .filter((instance) => isCritical(instance) === critical)
      .flatMap((instance) => seedOf(instance, cluster))
      .sort();
  return [...seeds(false), ...seeds(true)].slice(0, PROVIDER_SEEDS_MAX);
}

async function readInstances(response: IncomingMessage) {
  const index = String(response.headers['x-consul-index']);
  if (!/^\d{1,20}$/.test(index)) throw malformed('no X-Consul-Index');
  const instances: unknown = await readJson(response);
  if (!Array.isArray(instances)) throw malformed('not a list of service instances');
  return { index: BigInt(index), instances };
}

/** Each run is one blocking query. */
function instanceWatch(config: ConsulConfig, deps: ConsulDeps): ProviderTask {
  const { service } = config;
  const warn = throttledWarning(deps);
  let nextIndex = 0n;
  const run = async ({ signal, publish }: TaskContext): Promise<void> => {
    const sentIndex = nextIndex;
    // After a failure the agent may have other state, so the next query must not block.
    nextIndex = 0n;
    const path = `health/service/${service}?index=${sentIndex}&wait=${WAIT_SECONDS}s`;
    const timeoutMs = (sentIndex > 0n ? WAIT_SECONDS * 1000 : 0) + REQUEST_TIMEOUT_MS;
    const request = agentRequest(config, deps, path, { signal, timeoutMs });
    const { index, instances } = await callApi(request, readInstances);
    publish(seedsOf(instances, deps.cluster));
    // Consul's rules: start over if the index went backwards, and never wait on index 0.
    if (index >= sentIndex) nextIndex = index > 0n ? index : 1n;
    // Consul hides what a token may not read, without an error.
    if (instances.length === 0 && index === sentIndex) {
      warn({ service }, `Consul lists no instances, not even this node; ${ACCESS_HINT}`);
    }
  };
  return { name: 'Consul discovery', intervalMs: 500, run };
}

/** Throws `InputError` if the CA file cannot be read. */
export function consulSource(config: ConsulConfig, deps: ConsulDeps): Required<SeedSource> {
  if (config.caFile !== undefined) readPemFile(config.caFile, 'Consul CA file');
  const registration = new Registration(config, deps);
  const tasks = [registration, instanceWatch(config, deps)];
  return providerSource(deps, tasks, () => registration.deregister());
}
