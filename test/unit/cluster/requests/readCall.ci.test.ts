/** A READ_CALL has the guarantees of a read. Nothing is replicated here unless a read does it. */
import { describe, expect, test } from 'vitest';
import {
  ENCODING_PART,
  LEVEL_ALL,
  LEVEL_ONE,
  LEVEL_QUORUM,
  OP_CALL,
  OP_READ_CALL,
  PART_HEADER_BYTES,
  TYPE_LIST,
  TYPE_SET,
} from '../../../../src/protocol/wire.js';
import type { ClientPrincipal } from '../../../../src/security/clientPrincipal.js';
import type { Strategy } from '../../../../src/topology/topology.js';
import { principalWith } from '../../../support/accessHarness.js';
import { callRequest, outcomeOf } from '../../../support/calls.js';
import { pack } from '../../../support/collections.js';
import { RecordingSession } from '../../../support/pipelineHarness.js';
import { bytesOf, encodeFrame, encodeRequest, OP, type Request } from '../../../support/wire.js';
import { firstTopology, member } from '../support/clusters.js';
import { LinkedPipelines } from '../support/linkedPipelines.js';

const IDS = [...'abcd'];

function call(op: number, command: string, level: number): Request {
  const { key, value } = callRequest(0, [command]);
  return { op, key, value, level } as Request;
}

const read = (command: string, level = LEVEL_ONE): Request => call(OP_READ_CALL, command, level);
const write = (command: string, level = LEVEL_ONE): Request => call(OP_CALL, command, level);

class Cluster extends LinkedPipelines {
  /** Those of the keys with the tag `k`. The master, primary or head is the first. */
  readonly owners: readonly [string, string, string];

  constructor(strategy: Strategy, copies = 3) {
    const members = IDS.map((id) => member(id, { host: id }));
    super({ ...firstTopology(members, copies), strategy }, {});
    const [owners = []] = this.node('a').view.groupsOf(bytesOf('k'));
    this.owners = owners.map(({ id }) => id) as [string, string, string];
  }

  send(id: string, requests: readonly Request[], client = this.node(id).openClient()): string[] {
    this.node(id).pipeline.submit(client, encodeFrame(requests.map((it, id) => ({ ...it, id }))));
    this.run();
    return client.responses.toSorted((a, b) => a.id - b.id).map(outcomeOf);
  }

  sendAs(principal: ClientPrincipal, id: string, request: Request): string[] {
    const client = new RecordingSession(principal);
    this.node(id).pipeline.open(client);
    return this.send(id, [request], client);
  }

  /** Runs a request on one node's store only. */
  local(id: string, request: Request): string | undefined {
    let outcome: string | undefined;
    this.node(id).pipeline.callLocal(encodeRequest(request), (response) => {
      outcome = response && outcomeOf({ status: response.status, body: response.body() });
    });
    this.run();
    return outcome;
  }

  store(id: string, key: string, value: string | Uint8Array, version: number, encoding = 0): void {
    const timeVersion = (BigInt(this.timers.nowMs()) << 22n) + BigInt(version);
    expect(this.local(id, { op: OP.MERGE, key, value, encoding, version: timeVersion })).toBe('');
  }
}

const listOf = (length: number) => pack(TYPE_LIST, Array(length).fill({ member: bytesOf('x') }));

test.each([
  ['multi-master', 3, LEVEL_ONE],
  ['multi-master', 1, LEVEL_QUORUM],
  ['primary-replica', 3, LEVEL_ONE],
  ['primary-replica', 1, LEVEL_ALL],
  ['chain', 1, LEVEL_ONE],
] as const)(
  'sees the calls through any node: %s, %i copies, level %i',
  (strategy, copies, level) => {
    const cluster = new Cluster(strategy, copies);
    const counts = IDS.flatMap((id) => cluster.send(id, [write(`rpush k ${id}`, level)]));
    expect(counts).toEqual([':1', ':2', ':3', ':4']);
    expect(IDS.flatMap((id) => cluster.send(id, [read('llen k', level)]))).toEqual(
      Array(4).fill(':4'),
    );
  },
);

test.each([LEVEL_ONE, LEVEL_QUORUM])('a chain reads at its tail, at level %i', (level) => {
  const cluster = new Cluster('chain');
  for (const [n, id] of cluster.owners.entries()) cluster.store(id, 'k', `${n}`, 9 - n);
  const values = IDS.flatMap((id) => cluster.send(id, [read('get k', level)]));
  expect(values).toEqual(Array(4).fill('$1 2'));
});

describe.each(['multi-master', 'primary-replica'] as const)('under %s', (strategy) => {
  test.each(IDS)('a quorum read through %s finds the writes that its master has missed', (id) => {
    const cluster = new Cluster(strategy);
    const [master, ...others] = cluster.owners;
    cluster.store(master, '{k}1', 'old', 1);
    for (const other of others) {
      for (const key of ['{k}1', '{k}2']) cluster.store(other, key, 'new', 2);
      cluster.store(other, 'k', listOf(3), 2, TYPE_LIST);
    }
    const reads = [read('mget {k}1 {k}2', LEVEL_QUORUM), read('llen k', LEVEL_QUORUM)];
    expect(cluster.send(id, reads)).toEqual(['*2 $3 new $3 new', ':3']);
  });

  test('a read at `all` fails without one owner, and one at `quorum` does not', () => {
    const cluster = new Cluster(strategy);
    const [master, , last] = cluster.owners;
    expect(cluster.send(master, [read('get k', LEVEL_ALL)])).toEqual(['$-1']);
    for (const disconnect of cluster.node(last).disconnects) disconnect();
    const reads = [read('get k', LEVEL_ALL), read('get k', LEVEL_QUORUM)];
    expect(cluster.send(master, reads)).toEqual(['UNAVAILABLE', '$-1']);
  });

  test.each(IDS)('reads and writes of a key through %s keep their order', (id) => {
    const steps = [read('get k', LEVEL_QUORUM), write('incr k'), read('get k')];
    const outcomes = new Cluster(strategy).send(id, [...steps, ...steps]);
    expect(outcomes).toEqual(['$-1', ':1', '$1 1', '$1 1', ':2', '$1 2']);
  });
});

test('a read repairs the owners of a string, and copies no collection to them', () => {
  const cluster = new Cluster('multi-master');
  const [master, ...others] = cluster.owners;
  cluster.store(master, '{k}1', 'new', 2);
  cluster.store(master, 'k', listOf(3), 2, TYPE_LIST);
  const reads = [read('get {k}1', LEVEL_ALL), read('llen k', LEVEL_ALL)];
  expect(cluster.send(master, reads)).toEqual(['$3 new', ':3']);
  const copies = others.map((id) =>
    ['{k}1', 'k'].map((key) => cluster.local(id, { op: OP.GET, key })),
  );
  expect(copies).toEqual(Array(2).fill(['new', 'NOT_FOUND']));
});

test("it sees a client's plain write on another owner", () => {
  const cluster = new Cluster('multi-master');
  const requests = [{ op: OP.SET, key: 'k', value: 'v' }, read('get k')];
  expect(cluster.send(cluster.owners[1], requests)).toEqual(['', '$1 v']);
});

test('a write in it is an error', () => {
  const outcomes = new Cluster('multi-master').send('a', [read('set k v'), read('get k')]);
  expect(outcomes).toEqual(['-ERR Write commands are not allowed in a read-only call', '$-1']);
});

test("a role's max-value limits the whole collection, also in a forwarded call", async () => {
  const cluster = new Cluster('multi-master', 1);
  const roles = { own: { 'max-value': '10b' } };
  const writer = await principalWith([{ allow: ['write'] }], { roles });
  const counts = IDS.flatMap((id) => cluster.sendAs(writer, id, write(`rpush k ${id}`)));
  expect(counts).toEqual([':1', ':2', ':3', expect.stringContaining('exceeds the size limit')]);
  expect(cluster.sendAs(writer, 'a', read('llen k'))).toEqual(['FORBIDDEN']);
});

test('a role with a max-value cannot write parts', async () => {
  const writer = await principalWith([{ allow: ['write'] }], {
    roles: { own: { 'max-value': '1kb' } },
  });
  const part = {
    id: 0,
    op: OP.SET,
    key: 'k',
    encoding: TYPE_SET | ENCODING_PART,
  };
  const request = { ...part, value: new Uint8Array(PART_HEADER_BYTES) };
  expect(new Cluster('multi-master', 1).sendAs(writer, 'a', request)).toEqual(['TOO_LARGE']);
});

test('a read that exceeds its budget names the scanning command', async () => {
  const cluster = new Cluster('multi-master', 1);
  for (let first = 0; first < 20_000; first += 1000) {
    const members = Array.from({ length: 1000 }, (_, n) => first + n).join(' ');
    expect(cluster.send('a', [write(`sadd k ${members}`)])).toEqual([':1000']);
  }
  const reader = await principalWith([{ allow: ['read'] }], {
    roles: { own: { 'max-work': 1000 } },
  });
  expect(cluster.sendAs(reader, 'a', read('smembers k'))[0]).toMatch(/max-work.*; use SSCAN$/);
});
