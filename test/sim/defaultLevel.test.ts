/**
 * The default consistency level. Every Redis command on keys runs at a leader that has missed the
 * writes of its keys, and is compared with a cluster in which no node has missed anything.
 */
import { beforeAll, describe, expect, it } from 'vitest';
import {
  decodeReplicaResponse,
  mergeRequest,
  peekRequest,
} from '../../src/cluster/replication/replicaRequests.js';
// Loaded in advance, so that no request times out while the first call waits for it.
import '../../src/redis/calls/callRunner.js';
import type { ConsistencyLevel } from '../../src/protocol/consistencyLevel.js';
import { STATUS } from '../../src/protocol/status.js';
import * as wire from '../../src/protocol/wire.js';
import { KEYSPACE_COMMANDS } from '../../src/redis/engine/commandTable.js';
import type { KeyspaceCommand } from '../../src/redis/engine/redisCommand.js';
import { loadScriptEngine } from '../../src/redis/scripting/evalCommands.js';
import type { Strategy } from '../../src/topology/topology.js';
import { nightlyAfterFirst } from '../support/sets.js';
import { RespSocket } from './respSocket.js';
import { ScriptedCluster } from './scriptedCluster.js';

const OWNERS = ['a', 'b', 'c'];
const FAR_SECONDS = '4000000000';
/** By group, the command that creates a key, with `N` for its number. The default is a string. */
const FIXTURES: Readonly<Record<string, string>> = {
  string: `set K N exat ${FAR_SECONDS}`,
  hash: `hsetex K exat ${FAR_SECONDS}0 fields 1 1 N`,
  list: 'rpush K 1 N 3',
  set: 'sadd K 1',
  'sorted-set': 'zadd K N 1',
  hyperloglog: 'pfadd K N',
  stream:
    'xadd K N f v; xgroup create K 1 0; xadd K 4 f v; xreadgroup group 1 1 count 1 streams K >',
};
/** `K` is the next key. Other commands get keys where their row has them, and 1 elsewhere. */
const ARGUMENTS: Readonly<Record<string, string>> = {
  mset: 'K 1 K 1',
  msetnx: 'K 1 K 1',
  msetex: '2 K 1 K 1',
  'memory|usage': 'K',
  'object|encoding': 'K',
  bitop: 'XOR K K K',
  bitfield: 'K INCRBY u8 0 1',
  pfadd: 'K 9',
  sort: 'K STORE K',
  hgetdel: 'K FIELDS 1 1',
  hexpire: 'K 0 FIELDS 1 1',
  hpexpire: 'K 0 FIELDS 1 1',
  hexpireat: `K ${FAR_SECONDS} FIELDS 1 1`,
  hpexpireat: `K ${FAR_SECONDS}000 FIELDS 1 1`,
  httl: 'K FIELDS 1 1',
  hpttl: 'K FIELDS 1 1',
  hexpiretime: 'K FIELDS 1 1',
  hpexpiretime: 'K FIELDS 1 1',
  hpersist: 'K FIELDS 1 1',
  hgetex: `K EXAT ${FAR_SECONDS} FIELDS 1 1`,
  hsetex: 'K FIELDS 1 1 9',
  zrangebylex: 'K - +',
  zrevrangebylex: 'K + -',
  zlexcount: 'K - +',
  zremrangebylex: 'K - +',
  setex: 'K 9000 1',
  psetex: 'K 9000000 1',
  expire: 'K 9000',
  pexpire: 'K 9000000',
  getex: 'K PERSIST',
  linsert: 'K BEFORE 1 x',
  lmove: 'K K LEFT RIGHT',
  lmpop: '2 K K LEFT',
  zmpop: '2 K K MIN',
  blpop: 'K K 1',
  brpop: 'K K 1',
  blmove: 'K K LEFT RIGHT 1',
  blmpop: '1 2 K K LEFT',
  bzpopmin: 'K K 1',
  bzpopmax: 'K K 1',
  bzmpop: '1 2 K K MIN',
  xadd: 'K 9 f v',
  xtrim: 'K MAXLEN 1',
  xsetid: 'K 9',
  xread: 'STREAMS K K 0 0',
  xreadgroup: 'GROUP 1 1 STREAMS K K 9 9',
  xclaim: 'K 1 1 0 9',
  xautoclaim: 'K 1 1 0 9',
  'xgroup|create': 'K 2 0',
  'xgroup|setid': 'K 1 0',
  'xgroup|destroy': 'K 1',
  'xgroup|createconsumer': 'K 1 1',
  'xgroup|delconsumer': 'K 1 1',
  'xinfo|stream': 'K',
  'xinfo|groups': 'K',
  'xinfo|consumers': 'K 1',
};
const SCRIPT = 'return redis.call(unpack(ARGV))';

function argumentsOf({ name, arity, keys }: KeyspaceCommand): string[] {
  const given = ARGUMENTS[name]?.split(' ');
  if (given !== undefined) return given;
  if ('afterStreams' in keys) throw new Error(`${name} needs arguments`);
  if ('countAt' in keys) return [...(keys.hasDestination ? ['K'] : []), '2', 'K', 'K'];
  const count = Math.abs(arity) + (keys.last < 0 ? 1 : 0);
  const isKey = (n: number): boolean => n >= keys.first && (keys.last < 0 || n <= keys.last);
  return Array.from({ length: count - 1 }, (_, at) => (isKey(at + 1) ? 'K' : '1'));
}

/** The commands that send a command in one of the ways that a client can. */
type Form = (words: string[], keys: string[]) => string[][];

const FORMS = {
  alone: (words) => [words],
  'in a transaction': (words, keys) => [['watch', ...keys], ['multi'], words, ['exec']],
  'in a script': (words, keys) => [['eval', SCRIPT, `${keys.length}`, ...keys, ...words]],
} satisfies Record<string, Form>;

interface Outcome {
  readonly reply: string;
  /** For each key, its value on `a` before, and on each owner at the moment of the reply. */
  readonly keys: readonly { before: string; after: string[] }[];
}

/** Node `a` leads the keys with `tag`, `b` and `c` own them too, and the `others` do not. */
class Cluster extends ScriptedCluster {
  readonly tag: string;
  readonly #sockets = new Map<string, RespSocket>();
  #runs = 0;

  constructor(strategy: Strategy = 'multi-master', others = 'd') {
    super([...OWNERS, ...others], { flags: { strategy } });
    this.tag = `{${this.keyWithOwners(...OWNERS)}}`;
  }

  socket(id: string): RespSocket {
    const socket = this.#sockets.get(id) ?? new RespSocket(this, id);
    this.#sockets.set(id, socket);
    return socket;
  }

  setLevel(level: ConsistencyLevel): void {
    for (const node of this.nodes.values()) node.setDefaultLevel(level);
  }

  async createFixtures(): Promise<this> {
    for (const [group, command] of Object.entries(FIXTURES)) {
      for (const n of ['0', '1', '2']) {
        for (const line of command.replace('N', `${Number(n) + 1}`).split('; '))
          await this.socket('a').send(
            line.split(' ').map((word) => (word === 'K' ? `${this.tag}${group}${n}` : word)),
          );
      }
    }
    return this;
  }

  /** Stores a fixture under `key` on these nodes only, as replication does. */
  plant(group: string, n: number, key: string, ids: readonly string[]): void {
    const { pipeline, clock } = this.node('a').thread;
    const fixture = Buffer.from(`${this.tag}${group in FIXTURES ? group : 'string'}${n}`);
    pipeline.callLocal(peekRequest(fixture, true), (response) => {
      const item = response && decodeReplicaResponse('a', response);
      if (item?.version === undefined) throw new Error(`${fixture} is missing`);
      const merge = mergeRequest(Buffer.from(key), item, clock.nowMs());
      for (const id of ids) this.node(id).thread.pipeline.callLocal(merge, () => {});
    });
    this.world.run(1);
  }

  /** Runs a command through node `id`, on new keys that only `holders` have. */
  async run(command: KeyspaceCommand, form: Form, id: string, holders: readonly string[]) {
    const prefix = `${this.tag}${1000 + this.#runs++}:`;
    const keys: string[] = [];
    const nextKey = (): string => keys[keys.push(`${prefix}${keys.length}`) - 1] as string;
    const args = argumentsOf(command).map((word) => (word === 'K' ? nextKey() : word));
    const group = command.name.startsWith('sort') ? 'list' : command.group;
    for (const [n, key] of keys.entries()) this.plant(group, n, key, holders);
    const socket = this.socket(id);
    const valuesOf = (key: string) => OWNERS.map((owner) => this.node(owner).peek(key).value);
    const states = keys.map((key) => ({
      key,
      before: this.node('a').peek(key).value,
      after: [''],
    }));
    socket.onReply = () => {
      for (const state of states) state.after = valuesOf(state.key);
    };
    let reply = '';
    for (const words of form([...command.name.split('|'), ...args], keys))
      reply = await socket.send(words);
    // The clocks of two clusters differ.
    if (/^h?p?ttl$/.test(command.name)) reply = reply.replace(/:\d{8,}/, ':long');
    if (command.name === 'xinfo|consumers') reply = reply.replace(/idle.*/, '');
    return { reply: reply.replaceAll(prefix, ''), keys: states };
  }
}

beforeAll(() => loadScriptEngine());

describe('every Redis command on keys', () => {
  const expected = new Map<string, Outcome>();

  beforeAll(async () => {
    const reference = await new Cluster().createFixtures();
    for (const [name, form] of Object.entries(FORMS)) {
      for (const command of KEYSPACE_COMMANDS) {
        const outcome = await reference.run(command, form, 'a', OWNERS);
        expected.set(`${command.name} ${name}`, outcome);
      }
    }
  });

  it('has valid arguments here', () => {
    const failed = [...expected].filter(([, { reply }]) => /^(\*1 )?-/.test(reply));
    expect(failed.map(([name, { reply }]) => `${name}: ${reply}`)).toEqual([]);
  });

  // A primary misses no writes.
  it.each(
    nightlyAfterFirst([
      ['multi-master', 'quorum', 'in a script', 'd', ['b', 'c']],
      ['primary-replica', 'all', 'in a transaction', 'b', OWNERS],
      ...nightlyAfterFirst([
        ['multi-master', 'quorum', 'alone', 'a', ['b', 'c']],
        ['multi-master', 'quorum', 'alone', 'd', ['b', 'c']],
        ['multi-master', 'quorum', 'in a transaction', 'b', ['b', 'c']],
        ['multi-master', 'all', 'alone', 'b', ['c']],
        ['primary-replica', 'quorum', 'alone', 'd', OWNERS],
        ['chain', 'quorum', 'alone', 'b', OWNERS],
      ]),
    ]),
  )('%s at %s, %s, through %s', async (strategy, level, form, id, holders) => {
    const cluster = await new Cluster(strategy).createFixtures();
    cluster.setLevel(level);
    for (const command of KEYSPACE_COMMANDS) {
      const { reply, keys } = await cluster.run(command, FORMS[form], id, holders);
      const reference = expected.get(`${command.name} ${form}`) as Outcome;
      expect.soft(reply, command.name).toBe(reference.reply);
      for (const [n, { before, after }] of reference.keys.entries()) {
        // A stream has times, and the clocks of two clusters differ.
        const wanted = command.group === 'stream' ? keys[n]?.after[0] : after[0];
        const copies = keys[n]?.after.filter((value) => value === wanted).length;
        // A key that is only read need not reach further owners.
        const least = level === 'all' && after[0] !== before ? 3 : 2;
        expect.soft(copies, command.name).toBeGreaterThanOrEqual(least);
      }
    }
  });

  it.each(
    nightlyAfterFirst([
      ['quorum', ['b', 'c']],
      ['all', ['c']],
    ]),
  )('is refused at %s without %s, and changes nothing', async (level, down) => {
    // With five nodes, `a` keeps its lease, so only the level can be the reason.
    const cluster = await new Cluster('multi-master', 'de').createFixtures();
    cluster.setLevel(level);
    cluster.cut('a', down);
    cluster.setDown([...down]);
    for (const command of KEYSPACE_COMMANDS) {
      const { reply, keys } = await cluster.run(command, FORMS.alone, 'a', OWNERS);
      expect.soft(reply, command.name).toMatch(/^-CLUSTERDOWN /);
      for (const { before, after } of keys) expect.soft(after[0], command.name).toBe(before);
    }
    for (const id of ['a', 'd'])
      expect(await cluster.socket(id).send(['eval', 'return 7', '0'])).toBe(':7');
  });
});

it('commands across slots read and write each key at the level', async () => {
  const cluster = await new Cluster().createFixtures();
  const keys = ['{x}1', '{x}2', 'y', 'z'];
  for (const key of keys) cluster.plant('string', 0, key, cluster.ownersOf(key).slice(1));
  cluster.setLevel('all');
  const socket = cluster.socket('d');
  const values = () =>
    keys.flatMap((key) => cluster.ownersOf(key).map((id) => cluster.node(id).peek(key).value));
  let atReply = new Set<string>();
  socket.onReply = () => {
    atReply = new Set(values());
  };
  expect(await socket.send(['mget', ...keys])).toBe(`*4${' $1 1'.repeat(4)}`);
  expect(await socket.send(['mset', ...keys.flatMap((key) => [key, 'new'])])).toBe('+OK');
  expect(atReply).toEqual(new Set(['new']));
  for (const words of [['multi'], ...keys.map((key) => ['set', key, 'newer']), ['exec']])
    await socket.send(words);
  expect(atReply).toEqual(new Set(['newer']));
  expect(await socket.send(['del', ...keys])).toBe(':4');
  expect(atReply).toEqual(new Set(['']));
});

it('a script waits for the replicas of keys that it has not declared', async () => {
  const cluster = new Cluster();
  cluster.setLevel('all');
  const [socket, key] = [cluster.socket('a'), `${cluster.tag}undeclared`];
  let holders: string[] = [];
  socket.onReply = () => {
    holders = cluster.nodesWith(key);
  };
  expect(await socket.send(['eval', SCRIPT, '1', cluster.tag, 'set', key, 'v'])).toBe('+OK');
  expect(holders).toEqual(OWNERS);
});

it('a request without a level gets the default of the node where it arrives', () => {
  const cluster = new Cluster();
  const get = { opcode: wire.OP_GET, key: cluster.tag };
  const one = { ...get, level: wire.LEVEL_ONE };
  cluster.cut('c', ['a', 'b', 'd']);
  cluster.setDown(['c']);
  cluster.setLevel('all');
  for (const id of ['a', 'd']) {
    const statuses = cluster.callAll(id, [get, one, get]).map(({ status }) => status);
    expect(statuses).toEqual([STATUS.UNAVAILABLE, STATUS.NOT_FOUND, STATUS.UNAVAILABLE]);
  }
  cluster.node('d').setDefaultLevel('one');
  // Nothing is relayed until the masters have taken over the keys of c.
  cluster.world.run(200);
  const { relayed } = cluster.node('d');
  for (const { status } of cluster.callAll('d', [get, one])) expect(status).toBe(STATUS.NOT_FOUND);
  expect(cluster.node('d').relayed).toBe(relayed + 2);
});

it('a lone node meets every level', async () => {
  const cluster = new ScriptedCluster('a');
  cluster.node('a').setDefaultLevel('all');
  const socket = new RespSocket(cluster, 'a');
  expect(await socket.send(['mset', 'x', '1', 'y', '2'])).toBe('+OK');
  expect(await socket.send(['get', 'y'])).toBe('$1 2');
});
