/**
 * Seeds from the EndpointSlices of a Service, by list and watch:
 * https://kubernetes.io/docs/reference/using-api/api-concepts/#efficient-detection-of-changes
 *
 * The conditions of an endpoint are ignored, because nodes become ready only after they have found
 * each other.
 */
import { isIP } from 'node:net';
import { join } from 'node:path';
import { codeOf, InputError } from '../../base/errors.js';
import { canonicalHost, endpointOf } from '../../base/hosts.js';
import { retryAfterMs } from '../../base/retryAfter.js';
import type { KubernetesConfig } from '../../config/config.js';
import { readFile } from '../../config/readFile.js';
import type { Environment } from '../../config/variables.js';
import type { SeedSource } from './discovery.js';
import {
  type ApiRequest,
  callApi,
  field,
  listField,
  malformed,
  readJson,
  readJsonLines,
} from './httpApi.js';
import { HttpStatusError } from './httpStatusError.js';
import {
  PROVIDER_SEEDS_MAX,
  type ProviderDeps,
  type ProviderTask,
  providerSource,
  type TaskContext,
  throttledWarning,
} from './provider.js';

const PORT_NAME = 'gossip';
const REQUEST_TIMEOUT_MS = 10_000;
/** The server ends a watch after this time, so one that lasts longer has lost its connection. */
const WATCH_SECONDS = 60;
const SLICES_MAX = 256;
const GONE = 410;
const ACCESS_HINT = 'the service account must be allowed to list and watch endpointslices';

export interface KubernetesDeps extends ProviderDeps {
  readonly environment: Environment;
  /** The IP address that gossip listens on. */
  readonly boundHost: string;
}

function metadataText(object: unknown, name: 'name' | 'resourceVersion'): string {
  const text = field(field(object, 'metadata'), name);
  if (typeof text === 'string' && text !== '' && text.length <= 253) return text;
  throw malformed(`no metadata.${name}`);
}

/** Undefined if the slice has endpoints, but not the gossip port. */
function addressesOf(slice: unknown): string[] | undefined {
  const endpoints = listField(slice, 'endpoints');
  if (endpoints.length === 0 || field(slice, 'addressType') === 'FQDN') return [];
  const named = listField(slice, 'ports').find((port) => field(port, 'name') === PORT_NAME);
  if (named === undefined) return undefined;
  const port = field(named, 'port');
  if (typeof port !== 'number' || !Number.isInteger(port) || port < 1 || port > 65_535) {
    throw malformed('invalid port');
  }
  const addresses = endpoints.map((endpoint) => {
    // Kubernetes defines no meaning for further addresses of an endpoint.
    const [host] = listField(endpoint, 'addresses');
    const isValid = typeof host === 'string' && isIP(host) !== 0 && !host.includes('%');
    if (!isValid) throw malformed('invalid IP address');
    return endpointOf(canonicalHost(host), port);
  });
  return addresses.sort().slice(0, PROVIDER_SEEDS_MAX);
}

type Slices = Map<string, readonly string[] | undefined>;

function putSlice(slices: Slices, slice: unknown): void {
  const name = metadataText(slice, 'name');
  if (!slices.has(name) && slices.size >= SLICES_MAX) {
    throw malformed(`more than ${SLICES_MAX} EndpointSlices`);
  }
  slices.set(name, addressesOf(slice));
}

function readAccountFile({ accountDir }: KubernetesConfig, name: string): string {
  return readFile(join(accountDir, name), 'service account file').trim();
}

/** The headers and the CA for a request. The kubelet replaces both files while the pod runs. */
export function credentialsOf(config: KubernetesConfig): Pick<ApiRequest, 'headers' | 'ca'> {
  const token = readAccountFile(config, 'token');
  return {
    headers: { authorization: `Bearer ${token}`, accept: 'application/json' },
    ca: readAccountFile(config, 'ca.crt'),
  };
}

/** The URL of the namespace in an API group, such as `apps/v1`. */
export function namespaceUrl(
  config: KubernetesConfig,
  environment: Environment,
  group: string,
): string {
  const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port } = environment;
  const server = `https://${endpointOf(host ?? '', Number(port))}`;
  if (!host || !port || !URL.canParse(server)) {
    throw new InputError(
      'discovery kubernetes requires the address of the API server in KUBERNETES_SERVICE_HOST ' +
        'and KUBERNETES_SERVICE_PORT, which Kubernetes sets in every pod',
    );
  }
  const namespace = encodeURIComponent(config.namespace ?? readAccountFile(config, 'namespace'));
  return `${server}/apis/${group}/namespaces/${namespace}`;
}

function slicesUrl(config: KubernetesConfig, environment: Environment): string {
  const selector = encodeURIComponent(`kubernetes.io/service-name=${config.service}`);
  const namespace = namespaceUrl(config, environment, 'discovery.k8s.io/v1');
  return `${namespace}/endpointslices?labelSelector=${selector}`;
}

/** Each run is one watch, preceded by a list if there is no version to resume from. */
class SliceWatch implements ProviderTask {
  readonly name = 'Kubernetes discovery';
  readonly intervalMs = 1_000;
  readonly #config: KubernetesConfig;
  readonly #deps: KubernetesDeps;
  readonly #url: string;
  readonly #warn: ReturnType<typeof throttledWarning>;
  #slices: Slices = new Map();
  #version: string | undefined;

  constructor(config: KubernetesConfig, deps: KubernetesDeps) {
    this.#config = config;
    this.#deps = deps;
    this.#url = slicesUrl(config, deps.environment);
    this.#warn = throttledWarning(deps);
  }

  async run(context: TaskContext): Promise<void> {
    const isResuming = this.#version !== undefined;
    try {
      await this.#watch(this.#version ?? (await this.#list(context)), context);
    } catch (error) {
      // Only a network error leaves no doubt about the events so far.
      if (codeOf(error)?.startsWith('ECONN') !== true) this.#version = undefined;
      const hasExpired = error instanceof HttpStatusError && error.status === GONE;
      if (!hasExpired || !isResuming) throw error;
      this.#deps.log.info({}, 'the Kubernetes watch has expired; listing the endpoints again');
    }
  }

  #request(query: string, timeoutMs: number, { signal }: TaskContext): ApiRequest {
    return {
      url: this.#url + query,
      ...credentialsOf(this.#config),
      timeoutMs,
      timers: this.#deps.runtime.timers,
      signal,
      accessHint: ACCESS_HINT,
    };
  }

  async #list(context: TaskContext): Promise<string> {
    const list = await callApi(this.#request('', REQUEST_TIMEOUT_MS, context), readJson);
    if (field(list, 'kind') !== 'EndpointSliceList') throw malformed('not an EndpointSliceList');
    const slices: Slices = new Map();
    for (const slice of listField(list, 'items')) putSlice(slices, slice);
    this.#version = metadataText(list, 'resourceVersion');
    this.#slices = slices;
    this.#publish(context);
    return this.#version;
  }

  #watch(version: string, context: TaskContext): Promise<void> {
    const query =
      `&watch=true&allowWatchBookmarks=true&timeoutSeconds=${WATCH_SECONDS}` +
      `&resourceVersion=${encodeURIComponent(version)}`;
    const request = this.#request(query, WATCH_SECONDS * 1000 + REQUEST_TIMEOUT_MS, context);
    return callApi(request, async (response) => {
      for await (const event of readJsonLines(response)) {
        this.#apply(field(event, 'type'), field(event, 'object'));
        this.#publish(context);
      }
    });
  }

  #apply(type: unknown, object: unknown): void {
    if (type === 'ERROR') {
      const code = field(object, 'code');
      const askedMs = retryAfterMs(String(field(field(object, 'details'), 'retryAfterSeconds')));
      throw typeof code === 'number'
        ? new HttpStatusError(code, ACCESS_HINT, askedMs)
        : malformed('no code');
    }
    const version = metadataText(object, 'resourceVersion');
    if (type === 'ADDED' || type === 'MODIFIED') putSlice(this.#slices, object);
    else if (type === 'DELETED') this.#slices.delete(metadataText(object, 'name'));
    else if (type !== 'BOOKMARK') throw malformed('unknown event type');
    this.#version = version;
  }

  #publish({ publish }: TaskContext): void {
    const lists = [...this.#slices.values()];
    const { service } = this.#config;
    if (lists.length === 0) {
      this.#warn({ service }, 'the Service has no EndpointSlices; check its name and namespace');
    } else if (lists.includes(undefined)) {
      this.#warn(
        { service },
        `ignoring endpoints of the Service without a port named ${PORT_NAME}`,
      );
    }
    // A dual-stack Service lists each pod twice.
    const all = lists.flatMap((addresses) => addresses ?? []);
    const isIpv6 = this.#deps.boundHost.includes(':');
    const sameFamily = all.filter((address) => address.startsWith('[') === isIpv6);
    publish(sameFamily.length > 0 ? sameFamily : all);
  }
}

/** Throws `InputError` outside a pod, or if the service account is not mounted. */
export function kubernetesSource(
  config: KubernetesConfig,
  deps: KubernetesDeps,
): Required<SeedSource> {
  const watch = new SliceWatch(config, deps);
  for (const name of ['token', 'ca.crt']) readAccountFile(config, name);
  return providerSource(deps, [watch]);
}
