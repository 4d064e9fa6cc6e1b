/** Siblings on owners that differ: the version of a copy does not tell which siblings it has. */
import { expect, test } from 'vitest';
import { runTask } from '../../../../src/base/task.js';
import { execute, localBatchSender, OFFER } from '../../../../src/cluster/repair/batches.js';
import { encodeRegister, newSibling } from '../../../../src/pipeline/siblings/register.js';
import { type Request, requestFrame } from '../../../../src/protocol/request.js';
import { getSiblingsRequest, putSiblingRequest } from '../../../../src/protocol/requestBuilders.js';
import { splitRegister, storedValuesOf } from '../../../../src/protocol/siblings.js';
import { STATUS, statusName } from '../../../../src/protocol/status.js';
import * as wire from '../../../../src/protocol/wire.js';
import type { Strategy } from '../../../../src/topology/topology.js';
import { firstTopology, member } from '../support/clusters.js';
import { LinkedPipelines } from '../support/linkedPipelines.js';

const VERSION = BigInt(1_700_000_000_000 - 1000) << 22n;
const KEY = Buffer.from('k');

class Cluster extends LinkedPipelines {
  constructor(strategy: Strategy = 'multi-master') {
    const members = [...'abc'].map((id) => member(id, { host: id }));
    super({ ...firstTopology(members, 3), strategy }, {});
  }

  /** Stores, on one node only, a sibling that is named after it, or else a tombstone. */
  store(id: string, version: bigint, isTombstone = false): void {
    const sibling = newSibling({ run: BigInt(`0x${id}`), counter: 1n }, [], 1, Buffer.from(id));
    const record = isTombstone
      ? { flags: wire.FLAG_VERSION | wire.FLAG_TOMBSTONE }
      : { encoding: wire.TYPE_SIBLINGS, value: encodeRegister(KEY, [sibling]) };
    const merge = { id: 0, opcode: wire.OP_MERGE, flags: wire.FLAG_VERSION, key: KEY, version };
    this.node(id).pipeline.callLocal(requestFrame({ ...merge, ...record }), () => {});
    this.run();
  }

  /** The values in the response, or the name of its status. */
  call(id: string, level: number, request: Request = getSiblingsRequest(KEY)): string {
    const client = this.node(id).openClient();
    this.node(id).pipeline.submit(client, requestFrame({ ...request, level }));
    this.run();
    const { status = -1, body = KEY } = client.responses[0] ?? {};
    if (status !== STATUS.OK) return statusName(status);
    const siblings = storedValuesOf(splitRegister(body)?.siblings ?? []);
    return siblings.map(({ value }) => Buffer.from(value).toString()).join();
  }
}

test.each([0n, 10n])('a read joins and repairs copies whose versions are %i apart', (step) => {
  const cluster = new Cluster();
  for (const [n, id] of [...'abc'].entries()) cluster.store(id, VERSION + BigInt(n) * step);
  expect(cluster.call('a', wire.LEVEL_ALL)).toBe('a,b,c');
  for (const id of 'abc') expect(cluster.call(id, wire.LEVEL_ONE)).toBe('a,b,c');
});

test('a read leaves out the siblings that are older than a delete on another owner', () => {
  const cluster = new Cluster();
  cluster.store('a', VERSION);
  cluster.store('b', VERSION + 1n, true);
  cluster.store('c', VERSION + 2n);
  expect(cluster.call('a', wire.LEVEL_ALL)).toBe('c');
});

test('a plain read of siblings on which all owners agree is refused', () => {
  const cluster = new Cluster();
  for (const id of 'abc') cluster.store(id, VERSION);
  const get = { id: 0, opcode: wire.OP_GET, key: KEY };
  expect(cluster.call('a', wire.LEVEL_QUORUM, get)).toBe('WRONG_TYPE');
});

test.each(['primary-replica', 'chain'] as const)('%s refuses siblings on any node', (strategy) => {
  const cluster = new Cluster(strategy);
  for (const id of 'abc') {
    for (const level of [wire.LEVEL_ONE, wire.LEVEL_QUORUM]) {
      expect(cluster.call(id, level)).toBe('WRONG_STRATEGY');
      expect(cluster.call(id, level, putSiblingRequest(KEY, 'v', ''))).toBe('WRONG_STRATEGY');
    }
  }
});

test.each([-1n, 0n])('repair and streaming fetch a copy whose version differs by %i', (step) => {
  const cluster = new Cluster();
  cluster.store('a', VERSION);
  const { pipeline } = cluster.node('a');
  const flags = wire.FLAG_PEEK | wire.FLAG_OFFER | wire.FLAG_FINGERPRINT;
  const offer = requestFrame({
    id: 0,
    opcode: wire.OP_GET,
    flags,
    key: KEY,
    delta: VERSION + step,
    initial: 0n,
  });
  const results: unknown[] = [];
  const send = localBatchSender((frame, callback) => pipeline.callLocalFrame(frame, callback));
  runTask(execute(send, offer), (statuses) => results.push(...statuses));
  cluster.run();
  expect(results).toEqual([OFFER.missing]);
});
