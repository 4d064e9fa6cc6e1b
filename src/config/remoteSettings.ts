/** The settings of cross-cluster replication: the remote clusters and their keys. */
import { InputError } from '../base/errors.js';
import { parseHostPort } from '../base/hosts.js';
import type { RemoteConfig } from './config.js';
import { checkedText, fileSetting, setting, type ValuesOf } from './fields.js';
import { parseKey, wordsOf } from './keys.js';

type Seed = RemoteConfig['seeds'][number];

const MAX_REMOTES = 8;
const MAX_SEEDS = 16;
const NAMED = /^([A-Za-z0-9][A-Za-z0-9._-]{0,63})=(.+)$/;
/** The scheme makes no difference, because a link always uses TLS with the cluster key. */
const SEED = /^(?:ws|http)s?:\/\/([^/]+)\/?$/;

function parseSeed(url: string): Seed | undefined {
  const [, address = ''] = SEED.exec(url) ?? [];
  const { host, port } = parseHostPort(address) ?? {};
  if (host === undefined || port === undefined) return undefined;
  return { host, port };
}

/** Parses `eu=URL,URL,us=URL`. Returns undefined if it is malformed or repeats a name. */
function parseRemotes(text: string): Map<string, Seed[]> | undefined {
  const remotes = new Map<string, Seed[]>();
  let seeds: Seed[] | undefined;
  for (const word of wordsOf(text)) {
    const [, name, url = word] = NAMED.exec(word) ?? [];
    if (name !== undefined) {
      if (remotes.has(name)) return undefined;
      seeds = [];
      remotes.set(name, seeds);
    }
    const seed = parseSeed(url);
    if (seed === undefined || seeds === undefined || seeds.push(seed) > MAX_SEEDS) return undefined;
  }
  return remotes.size > 0 && remotes.size <= MAX_REMOTES ? remotes : undefined;
}

/**
 * Parses `NAME=KEY` pairs separated by commas or whitespace; `#` starts a comment. Returns
 * undefined if there are none, if one is malformed, or if a name is repeated.
 */
export function parseRemoteKeys(text: string): Map<string, Uint8Array> | undefined {
  const keys = new Map<string, Uint8Array>();
  for (const word of wordsOf(text.replace(/#.*/g, ''))) {
    const [, name = '', encoded = ''] = NAMED.exec(word) ?? [];
    const key = parseKey(encoded);
    if (key === undefined || keys.has(name)) return undefined;
    keys.set(name, key);
  }
  return keys.size > 0 ? keys : undefined;
}

const REMOTES_EXPECTED =
  `must be NAME=URL,… such as eu=ws://10.1.0.1:7700,ws://10.1.0.2:7700, for at most ` +
  `${MAX_REMOTES} different clusters with at most ${MAX_SEEDS} URLs each`;
const KEYS_EXPECTED = 'must be NAME=KEY,… with one 32-byte key in base64 or hex for each name';

export const remoteSettings = {
  remote: setting(checkedText(parseRemotes, REMOTES_EXPECTED), 'clusters', {
    help: 'clusters to replicate with, as NAME=URL,…; NAME is the cluster name there',
    isRepeatable: true,
  }),
  'remote-key': setting(checkedText(parseRemoteKeys, KEYS_EXPECTED), 'keys', {
    help: "cluster keys of remote clusters, as NAME=KEY,…; by default this cluster's key",
    secret: true,
    isRepeatable: true,
  }),
  'remote-key-file': fileSetting('file with one NAME=KEY per line; reloaded when it changes'),
};

interface RemoteValues extends ValuesOf<typeof remoteSettings> {
  readonly cluster: string;
  readonly strategy: string;
  readonly 'cluster-key': string | undefined;
}

/** Undefined without remote clusters. Throws `InputError` if the settings do not fit together. */
export function toRemoteConfigs(values: RemoteValues): RemoteConfig[] | undefined {
  const remotes = parseRemotes(values.remote ?? '');
  const keys = parseRemoteKeys(values['remote-key'] ?? '');
  // The message has no name in it, because a key may have been given in its place.
  if ([...(keys?.keys() ?? [])].some((name) => remotes?.has(name) !== true))
    throw new InputError('remote-key has a key for a cluster that remote does not list');
  if (remotes === undefined) return undefined;
  if (values['cluster-key'] === undefined) {
    throw new InputError(
      'remote requires a cluster key, which encrypts the traffic between clusters. Set ' +
        'ORLOP_CLUSTER_KEY or cluster-key-file (generate a key with openssl rand -base64 32).',
    );
  }
  if (values.strategy !== 'multi-master')
    throw new InputError(`remote requires the strategy multi-master, not ${values.strategy}`);
  if (remotes.has(values.cluster)) {
    throw new InputError(
      `remote lists ${values.cluster}, which is the name of this cluster. Give each cluster its ` +
        'own name with the cluster setting.',
    );
  }
  return [...remotes].map(([name, seeds]) => ({ name, seeds, key: keys?.get(name) }));
}
