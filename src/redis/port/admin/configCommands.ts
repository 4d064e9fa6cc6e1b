import { DATABASES } from '../../../base/databases.js';
import { parseDuration } from '../../../base/durations.js';
import { messageOf } from '../../../base/errors.js';
import { parseSize } from '../../../base/sizes.js';
import { MAX_SETTING_NAME, MAX_SETTING_TEXT } from '../../../config/runningSettings.js';
import { SETTING_NAMES, type SettingName } from '../../../config/settings.js';
import { SLOW_LOG_ENTRIES } from '../../../pipeline/monitoring/slowLog.js';
import { matchesGlob } from '../../../protocol/resp/glob.js';
import { map, OK, type Reply, ReplyError } from '../../../protocol/resp/reply.js';
import { originOf } from '../../../security/clientPrincipal.js';
import type { Arguments } from '../../engine/redisCommand.js';
import { inTurn } from '../inTurn.js';
import type { RespClient } from '../serverCommand.js';
import { maxmemoryPolicyOf } from './info.js';
import { fetchDiagnostic } from './mainThreadRequests.js';

const EVENTS = 'notify-keyspace-events';

/** A parameter of Redis that stands for a setting. Without a function, the text is the same. */
interface Alias {
  readonly setting: SettingName;
  readonly toRedis?: (value: string, client: RespClient) => string | number;
  readonly fromRedis?: (value: string) => string;
}

/** An alias whose values are words. `words` has the setting's word for each of Redis'. */
function wordAlias(setting: SettingName, words: Readonly<Record<string, string>>): Alias {
  const pairs = Object.entries(words);
  return {
    setting,
    toRedis: (value) => pairs.find(([, own]) => own === value)?.[0] ?? value,
    fromRedis: (value) => pairs.find(([redis]) => redis === value.toLowerCase())?.[1] ?? value,
  };
}

/** A negative threshold switches off the slow log of Redis, and becomes the highest one here. */
function thresholdOf(microseconds: string): string {
  if (!/^-?\d{1,15}$/.test(microseconds))
    throw failure("argument couldn't be parsed into an integer");
  return Number(microseconds) < 0 ? '1h' : `${Math.ceil(Number(microseconds) / 1000)}ms`;
}

const ALIASES = new Map<string, Alias>(
  Object.entries({
    appendfsync: wordAlias('fsync', { always: 'always', everysec: 'everysec', no: 'never' }),
    appendonly: { setting: 'data-dir', toRedis: (path) => (path === '' ? 'no' : 'yes') },
    'io-threads': { setting: 'threads', toRedis: (count) => Math.max(1, Number(count)) },
    loglevel: wordAlias('log-level', {
      debug: 'trace',
      verbose: 'debug',
      notice: 'info',
      warning: 'warn',
      nothing: 'silent',
    }),
    // The limit on open files may have lowered it.
    maxclients: {
      setting: 'max-connections',
      toRedis: (_, { host }) => host.thread.limits.maxConnections,
    },
    maxmemory: { setting: 'memory', toRedis: (size) => parseSize(size) },
    port: { setting: 'resp-port', toRedis: (_, { socket }) => socket.localPort ?? 0 },
    'slowlog-log-slower-than': {
      setting: 'slowlog-threshold',
      toRedis: (time) => 1000 * parseDuration(time),
      fromRedis: thresholdOf,
    },
  } satisfies Record<string, Alias>),
);

/** The parameters of Redis that no setting corresponds to, but that clients ask for. */
function fixedParameters(client: RespClient): Record<string, string | number> {
  return {
    databases: DATABASES,
    'maxmemory-policy': maxmemoryPolicyOf(client),
    save: '',
    'slowlog-max-len': SLOW_LOG_ENTRIES,
  };
}

async function parametersOf(client: RespClient): Promise<Record<string, string | number>> {
  const { settings } = await fetchDiagnostic(client, 'config');
  const own = Object.fromEntries(settings.map(({ name, value }) => [name, value]));
  const aliases = [...ALIASES].map(([name, { setting, toRedis }]) => {
    const value = own[setting] ?? '';
    return [name, toRedis?.(value, client) ?? value];
  });
  return { ...own, ...Object.fromEntries(aliases), ...fixedParameters(client) };
}

export async function getConfig(client: RespClient, args: Arguments): Promise<Reply> {
  const parameters = Object.entries(await parametersOf(client));
  const matching = await inTurn(client, 'config|get', () => {
    const patterns = args.slice(2).map((bytes) => Buffer.from(bytes.toString().toLowerCase()));
    return parameters.filter(([name]) => {
      const text = Buffer.from(name);
      return patterns.some((pattern) => matchesGlob(pattern, text));
    });
  });
  return map(matching.flat().map(String));
}

function failure(reason: string): ReplyError {
  return new ReplyError(`ERR CONFIG SET failed - ${reason}`);
}

/** Stops at the first name that is unknown or repeated, which bounds its work. */
function parseSettings(client: RespClient, args: Arguments): Record<string, string> {
  if (args.length % 2 !== 0)
    throw new ReplyError("ERR wrong number of arguments for 'config|set' command");
  const settings: Record<string, string> = {};
  for (let at = 2; at < args.length; at += 2) {
    const name = args[at]?.toString('latin1', 0, MAX_SETTING_NAME).toLowerCase() ?? '';
    const alias = ALIASES.get(name);
    const setting = alias?.setting ?? SETTING_NAMES.find((known) => known === name);
    if (Object.hasOwn(fixedParameters(client), name)) throw failure(`${name} cannot be changed`);
    if (setting === undefined)
      throw new ReplyError(`ERR Unknown option or number of arguments for CONFIG SET - '${name}'`);
    if (setting in settings) throw failure(`duplicate parameter ${name}`);
    if ((args[at + 1]?.length ?? 0) > MAX_SETTING_TEXT) throw failure(`${name} is too long`);
    const value = String(args[at + 1]);
    settings[setting] = alias?.fromRedis?.(value) ?? value;
  }
  return settings;
}

export async function setConfig(client: RespClient, args: Arguments): Promise<Reply> {
  const { thread } = client.host;
  const settings = parseSettings(client, args);
  const change = (request: object) =>
    thread.handleAdmin('changeSettings', { request, origin: originOf(client.principal) });
  try {
    const [own] = (await change({ settings, node: thread.view.name })).nodes;
    if (own?.outcome === 'partial') throw new Error(own.reason);
    if (settings[EVENTS] === undefined || !thread.view.hasPeers) return OK;
    // A client takes this node for the only server, but each node raises the events of its keys.
    const { nodes } = await change({ settings: { [EVENTS]: settings[EVENTS] } });
    const failed = nodes.find(({ outcome }) => outcome !== 'changed' && outcome !== 'down');
    if (failed !== undefined) throw new Error(`${EVENTS} on ${failed.node}: ${failed.reason}`);
  } catch (error) {
    throw failure(messageOf(error));
  }
  return OK;
}
