/** Each Redis command, on each path that it can take through the ports. */
import { SERVER_COMMANDS } from '../../../src/redis/port/serverCommandTable.js';
import { REDIS_CASES, type RedisCase, withKeys } from '../../support/redisCases.js';
import { RespClient, type RespFrame } from '../../support/respClient.js';
import { respClusterPortOf } from '../support/respPorts.js';
import type { Database, Outcome, Turn, Workload } from './expectedCounts.js';

const REFUSAL = /^-(NOPERM|WRONGPASS|MOVED|TRYAGAIN the node is temp|ERR too many requests)/;
/** The errors of commands that have looked up their keys. */
const AFTER_LOOKUP = /^-(WRONGTYPE|NOGROUP|ERR no such key|ERR Key should be of string type)/;
const PARTIAL = /the batch may have run in part/;
const RELAY = 'return redis.pcall(unpack(ARGV))';
/** The commands without key positions that use the selected database. */
const IN_DATABASE = /^(exec|watch|scan|keys|randomkey|dbsize|flushdb)$/;
const CHANGES_CONNECTION = /^(select|monitor|quit|reset|multi|watch|[ps]?subscribe)$/;

function outcomeOf({ type, raw }: RespFrame): Outcome {
  if (type !== '-') return 'ok';
  return REFUSAL.test(raw) ? 'refused' : 'error';
}

const hasRun = ({ type, raw }: RespFrame): boolean => type !== '-' || AFTER_LOOKUP.test(raw);

interface Path {
  /** Starts the names of a case's keys. By default they share a slot. */
  readonly tagOf?: (n: number) => string;
  readonly portOf?: (turn: Turn) => number;
  readonly prelude?: readonly string[];
  commandsOf(one: RedisCase): (readonly string[])[];
  expect(turn: Turn, one: RedisCase, replies: readonly RespFrame[]): void;
}

const DIRECT: Path = {
  commandsOf: ({ words }) => [words],
  expect({ counts, database }, { name, hits, misses }, replies) {
    const reply = replies[0] as RespFrame;
    const isOneLookup = outcomeOf(reply) === 'ok' && hits + misses === 1;
    counts.add(name, database, isOneLookup ? (hits ? 'hit' : 'miss') : outcomeOf(reply));
    if (!isOneLookup && hasRun(reply)) counts.addLookups(hits, misses);
  },
};

/** The second command makes a transaction span slots wherever the keys have no tag. */
const IN_MULTI: Path = {
  commandsOf: ({ words }) => {
    const other = `${words.find((word) => word.endsWith(':K'))}-absent`;
    return [['multi'], words, ['llen', other], ['exec']];
  },
  expect({ counts, database }, one, [multi, first, second, exec]) {
    const results = [...(exec?.items ?? [])];
    counts.add('multi', 'none', outcomeOf(multi as RespFrame));
    counts.add('exec', database, outcomeOf(exec as RespFrame));
    const queued = [one, { name: 'llen', hits: 0, misses: 1 }];
    for (const [n, { name, hits, misses }] of queued.entries()) {
      const reply = (n === 0 ? first : second) as RespFrame;
      const result = reply.type === '-' ? reply : results.shift();
      counts.add(name, database, result === undefined ? 'canceled' : outcomeOf(result));
      if (result !== undefined && hasRun(result)) counts.addLookups(hits, misses);
      if (PARTIAL.test(result?.raw ?? '')) counts.hasExactLookups = false;
    }
  },
};

const IN_SCRIPT: Path = {
  commandsOf: ({ words }) => {
    const keys = words.filter((word) => /:[KJD]$/.test(word));
    return [['eval', RELAY, `${keys.length}`, ...keys, ...words]];
  },
  expect({ counts, database }, { hits, misses }, replies) {
    const reply = replies[0] as RespFrame;
    counts.add('eval', database, outcomeOf(reply));
    if (hasRun(reply)) counts.addLookups(hits, misses);
  },
};

const WITHOUT_TAGS = { tagOf: (n: number) => `${n}:` };

async function connect(turn: Turn, port = turn.server.respPort): Promise<RespClient> {
  const client = await RespClient.connect(port);
  const replies = await client.pipeline([
    ['auth', turn.token],
    ['select', turn.database],
  ]);
  turn.counts.add('auth', 'none', outcomeOf(replies[0] as RespFrame));
  turn.counts.add('select', 'none', outcomeOf(replies[1] as RespFrame));
  return client;
}

function workloadOf(path: Path, cases = REDIS_CASES): Workload {
  const { tagOf = (n) => `{${n}}:`, prelude } = path;
  const casesOf = (prefix: string) => cases.map((one, n) => withKeys(one, prefix + tagOf(n)));
  return {
    protocol: 'resp',
    setup: (prefix) => casesOf(prefix).flatMap(({ setup }) => setup),
    async send(turn) {
      const client = await connect(turn, path.portOf?.(turn));
      for (const reply of prelude ? await client.pipeline([prelude]) : [])
        turn.counts.add(`${prelude?.[0]}|${prelude?.[1]}`, 'none', outcomeOf(reply));
      const sent = casesOf(turn.prefix).map((one) => [one, path.commandsOf(one)] as const);
      const replies = await client.pipeline(sent.flatMap(([, commands]) => commands));
      for (const [one, { length }] of sent) path.expect(turn, one, replies.splice(0, length));
      await client.close();
    },
  };
}

/** The others behave as they do with a tag. */
const WITH_SEVERAL_KEYS = REDIS_CASES.filter(({ words }) => /K.*[JD]|D.*K/.test(words.join()));

export const REDIS_KEYS = workloadOf(DIRECT);

/** The other ways in which a command on keys can run. */
export const REDIS_PATHS: readonly Workload[] = [
  workloadOf(IN_MULTI),
  workloadOf(IN_SCRIPT),
  // Without a connection to redirect them to, RESP2 gets no invalidations.
  workloadOf({ ...DIRECT, prelude: ['client', 'tracking', 'on', 'noloop'] }),
  workloadOf({ ...DIRECT, ...WITHOUT_TAGS }, WITH_SEVERAL_KEYS),
  workloadOf({ ...DIRECT, portOf: ({ server }) => respClusterPortOf(server) }),
  workloadOf({ ...IN_MULTI, ...WITHOUT_TAGS }, WITH_SEVERAL_KEYS),
];

/** The name that is counted, whether it has a database, and the words. */
const INVALID: readonly (readonly [string, boolean, string])[] = [
  ['unknown', false, 'nothing 1'],
  ['unknown', false, 'config nothing'],
  ['config', false, 'config'],
  ['get', true, 'get'],
];

/** Its arguments need not be valid: an error is counted too. */
function serverCases(): (readonly [string, boolean, string])[] {
  return SERVER_COMMANDS.map((row) => {
    const words = row.name.split('|');
    while (words.length < Math.abs(row.arity)) words.push('0');
    return [row.name, 'keys' in row || IN_DATABASE.test(row.name), words.join(' ')];
  });
}

export const REDIS_SERVER: Workload = {
  protocol: 'resp',
  setup: () => [],
  async send(turn) {
    let client = await connect(turn);
    for (const [name, hasDatabase, line] of [...serverCases(), ...INVALID]) {
      const database: Database = hasDatabase ? turn.database : 'none';
      const [reply] = await client.pipeline([line.split(' ')]);
      turn.counts.add(name, database, outcomeOf(reply as RespFrame));
      if (!CHANGES_CONNECTION.test(name)) continue;
      await client.close();
      client = await connect(turn);
    }
    await client.close();
  },
};
