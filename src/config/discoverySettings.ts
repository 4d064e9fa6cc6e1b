/** The discovery rows of the settings table, and the rules between them. */
import { InputError } from '../base/errors.js';
import { canonicalHost, isIp, parseHostPort } from '../base/hosts.js';
import { isLoopback } from './bindAddress.js';
import { DISCOVERY_PROVIDERS, type DiscoveryConfig, type StatefulSetPod } from './config.js';
import {
  checkedText,
  choiceField,
  httpUrlField,
  pathField,
  type Setting,
  setting,
  textField,
  type ValuesOf,
} from './fields.js';

type Provider = DiscoveryConfig['provider'];

const DNS_LABEL = /^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$/;
const label = textField(DNS_LABEL, 'must be 1 to 63 lower-case letters, digits and dashes');

/** 224.0.0.0/4 and ff00::/8. */
const MULTICAST_HOST = /^(2(2[4-9]|3\d)\.|ff[\da-f]{2}:)/;

function parseGroup(text: string): { host: string; port: number } | undefined {
  const { host = '', port } = parseHostPort(text) ?? {};
  return isIp(host) && MULTICAST_HOST.test(host) && port !== undefined ? { host, port } : undefined;
}

const groupField = checkedText(
  parseGroup,
  'must be a multicast address with a port, such as 239.255.77.1:7699 or [ff12::7701]:7699',
);
const tokenField = textField(/^[!-~]{1,4096}$/, 'must be printable ASCII without spaces');
const interfaceField = textField(
  /^[\w.:@-]{1,64}$/,
  'must be the name or the IP address of a network interface',
);

export const discoverySettings = {
  discovery: setting(choiceField(DISCOVERY_PROVIDERS), 'provider', {
    help: `how seed nodes are found: ${DISCOVERY_PROVIDERS.join(', ')}`,
  }),
  'kubernetes-service': setting(label, 'name', {
    help: 'headless Service whose pods are the seeds, at its port named gossip',
  }),
  'kubernetes-namespace': setting(label, 'name', {
    help: "namespace of the Service; by default the service account's",
  }),
  'kubernetes-statefulset': setting(label, 'name', {
    help: 'StatefulSet of this pod; if that was scaled down, a stopping node is decommissioned',
  }),
  'kubernetes-account-dir': setting(pathField, 'dir', {
    defaultValue: '/var/run/secrets/kubernetes.io/serviceaccount',
    help: "directory with the service account's token, ca.crt and namespace",
  }),
  'consul-url': setting(httpUrlField, 'url', {
    defaultValue: 'http://127.0.0.1:8500',
    help: 'URL of the local Consul agent',
  }),
  'consul-service': setting(label, 'name', {
    defaultValue: 'orlop',
    help: 'service that the nodes register in Consul',
  }),
  'consul-token': setting(tokenField, 'token', {
    help: 'ACL token for Consul; prefer ORLOP_CONSUL_TOKEN',
    secret: true,
  }),
  'consul-token-file': setting(pathField, 'file', {
    help: 'file containing consul-token; read again for each request',
  }),
  'consul-ca': setting(pathField, 'file', {
    help: "PEM file with the CA of the agent's certificate; by default Node's CAs",
  }),
  'multicast-group': setting(groupField, 'address', {
    defaultValue: '239.255.77.1:7699',
    help: 'multicast group on which nodes announce themselves, as HOST:PORT',
  }),
  'multicast-interface': setting(interfaceField, 'interface', {
    help: 'name or address of the interface for multicast; by default that of --host',
  }),
};

type Rows = typeof discoverySettings;
type DiscoveryValues = ValuesOf<Rows> &
  Readonly<Record<'name' | 'join' | 'join-file' | 'cluster-key', string | undefined>>;

/** A provider's setting has no effect with another provider, which is probably a mistake. */
function checkUnused(values: DiscoveryValues): void {
  const rows = Object.entries(discoverySettings) as [keyof Rows, Setting<unknown>][];
  for (const [name, row] of rows) {
    const [provider] = name.split('-');
    if (name === 'discovery' || provider === values.discovery) continue;
    if (values[name] === row.defaultValue) continue;
    throw new InputError(`${name} requires discovery ${provider}. Set that, or omit ${name}.`);
  }
}

function missing(provider: Provider, what: string): InputError {
  return new InputError(`discovery ${provider} requires ${what}`);
}

function hasDnsName(join: string | undefined): boolean {
  const hosts = join?.split(',').map((address) => parseHostPort(address.trim())?.host) ?? [];
  return hosts.some((host) => host !== undefined && !isIp(host));
}

function toStatefulSetPod(values: DiscoveryValues): StatefulSetPod | undefined {
  const name = values['kubernetes-statefulset'];
  if (name === undefined) return undefined;
  const [, prefix, ordinal] = /^(.+)-(\d+)$/.exec(values.name ?? '') ?? [];
  if (prefix === name) return { name, ordinal: Number(ordinal) };
  throw new InputError(`kubernetes-statefulset requires the pod's name in name, such as ${name}-0`);
}

function toConsulConfig(values: DiscoveryValues): DiscoveryConfig {
  const { 'consul-token': token, 'consul-token-file': tokenFile, 'consul-ca': caFile } = values;
  const url = new URL(values['consul-url']);
  const isPlain = url.protocol === 'http:';
  const host = canonicalHost(url.hostname.replace(/^\[|\]$/g, ''));
  if (isPlain && token !== undefined && !isLoopback(host)) {
    throw new InputError(
      `refusing to send consul-token to ${url.host} unencrypted. Use https:// in consul-url.`,
    );
  }
  if (isPlain && caFile !== undefined) {
    throw new InputError('consul-ca has no effect without TLS. Use https:// in consul-url.');
  }
  const base = url.href.replace(/\/+$/, '');
  const service = values['consul-service'];
  return { provider: 'consul', url: base, service, token, tokenFile, caFile };
}

function toMulticastConfig(values: DiscoveryValues): DiscoveryConfig {
  const group = parseGroup(values['multicast-group']);
  if (group === undefined) throw missing('multicast', 'a group. Set multicast-group.');
  if (values['cluster-key'] !== undefined) {
    return { provider: 'multicast', group, interface: values['multicast-interface'] };
  }
  throw missing(
    'multicast',
    'a cluster key, which authenticates the announcements. Set ORLOP_CLUSTER_KEY or ' +
      'cluster-key-file (generate a key with openssl rand -base64 32).',
  );
}

/** Undefined if no provider is chosen. Throws `InputError` for missing or unused settings. */
export function toDiscoveryConfig(values: DiscoveryValues): DiscoveryConfig | undefined {
  checkUnused(values);
  const { discovery: provider, 'kubernetes-service': service } = values;
  switch (provider) {
    case undefined:
      return undefined;
    case 'static':
      if (values.join !== undefined) return { provider };
      throw missing(provider, 'a list of seeds. Set join.');
    case 'file':
      if (values['join-file'] !== undefined) return { provider };
      throw missing(provider, 'a file of seeds. Set join-file.');
    case 'dns':
      if (hasDnsName(values.join)) return { provider };
      throw missing(provider, 'a DNS name. Set join to NAME:GOSSIP_PORT.');
    case 'kubernetes': {
      if (service === undefined) throw missing(provider, 'a Service. Set kubernetes-service.');
      const { 'kubernetes-namespace': namespace, 'kubernetes-account-dir': accountDir } = values;
      const statefulSet = toStatefulSetPod(values);
      return { provider, service, namespace, accountDir, ...(statefulSet && { statefulSet }) };
    }
    case 'consul':
      return toConsulConfig(values);
    case 'multicast':
      return toMulticastConfig(values);
  }
}
