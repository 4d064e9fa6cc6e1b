/**
 * A backup or a restore must not hold its data in memory. Both run over real sockets here, and the
 * measure is live memory after a collection: unlike RSS, it does not depend on timing.
 */
import { once } from 'node:events';
import { createServer, type IncomingMessage, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import { pipeline as pipe } from 'node:stream/promises';
import { setImmediate } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect, it, onTestFinished } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { BackupReader } from '../../../../src/persistence/backup/backupReader.js';
import { BackupWriter } from '../../../../src/persistence/backup/backupWriter.js';
import { ROUTE_BY_ID } from '../../../../src/protocol/http/httpRoutes.js';
import { CLIENT } from '../../../../src/security/principal.js';
import { BackupRoutes, type BackupRoutesDeps } from '../../../../src/server/http/backupRoutes.js';
import { NodeExchange } from '../../../../src/server/listeners/node/nodeExchange.js';
import { ClusterFixture, type FixtureNode } from './clusterFixture.js';

const MIB = 2 ** 20;
const VALUE = Buffer.alloc(16_000, 'value');
const ITEMS = 2_500;
/** A fifth of the data. The docs promise "a few megabytes". */
const MAX_GROWTH_BYTES = 8 * MIB;
/** Enough iterations of the event loop for a sender without backpressure to send everything. */
const STALLED_TICKS = 2_000;

// Otherwise another thread frees the buffers, some time after the collection.
setFlagsFromString('--no-concurrent-array-buffer-sweeping');
setFlagsFromString('--expose-gc');
const collect: () => void = runInNewContext('gc');

function liveBytes(): number {
  collect();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}

/** Serves the routes of a node, and returns a function that starts a request. */
async function serve({ harness, deps }: FixtureNode) {
  const guard = (work: () => void): void => work();
  const { handlers } = new BackupRoutes({
    ...deps,
    pipeline: harness.pipeline,
    cluster: deps.view,
    random: seededRandom(1),
    limits: { maxFrameBytes: MIB } as BackupRoutesDeps['limits'],
    guard,
    reply: (exchange, reply) => exchange.respond(reply),
    count: () => {},
    corsHeaders: () => [],
    store: { durableDatabases: 0 },
    log: undefined,
    access: undefined,
    handleAdmin: () => expect.fail('unexpected admin request'),
    runCommands: () => expect.fail('unexpected commands'),
  });
  const server = createServer((incoming, response) => {
    const exchange = new NodeExchange(incoming, response, { guard, pendingReplies: 0 });
    const id = exchange.path === ROUTE_BY_ID.restore.path ? 'restore' : 'backUp';
    handlers[id](exchange, ROUTE_BY_ID[id], CLIENT);
  });
  // An open socket would keep this node's memory in the next test's baseline.
  onTestFinished(async () => {
    await once(server.close(), 'close');
    await setImmediate();
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  return (path: string) => request({ host: '127.0.0.1', port, path, method: 'POST', agent: false });
}

it.each(['node', 'cluster'])('a backup of the %s waits for its reader', async (scope) => {
  const cluster = new ClusterFixture('ab', 2);
  for (let n = 0; n < ITEMS; n++) cluster.put('ab', `key ${n}`, VALUE);
  const post = await serve(cluster.node('a'));
  const before = liveBytes();
  // The fixture has no strong keyspace.
  const sent = post(`/cache/backup?incomplete&scope=${scope}`).end();
  const [response] = (await cluster.run(once(sent, 'response'))) as [IncomingMessage];
  for (let n = 0; n < STALLED_TICKS; n++) await cluster.tick();
  const samples = [liveBytes()];
  const reader = new BackupReader(Infinity, () => {
    if (reader.items === ITEMS - 100) samples.push(liveBytes());
  });
  await cluster.run(
    once(
      response.on('data', (chunk) => reader.push(chunk)),
      'end',
    ),
  );
  reader.finish();
  expect([reader.items, samples.length]).toEqual([ITEMS, 2]);
  expect(Math.max(...samples) - before).toBeLessThan(MAX_GROWTH_BYTES);
});

it('a restore waits for its store', async () => {
  const cluster = new ClusterFixture('a', 1);
  const post = await serve(cluster.node('a'));
  const before = liveBytes();
  const samples: number[] = [];
  function* backup(): Generator<Uint8Array> {
    const chunks: Uint8Array[] = [];
    const writer = new BackupWriter(new Uint8Array(32), 0, (it) => void chunks.push(it.slice()));
    const fields = { kind: 'put', encoding: 0, version: 0n, expiryMs: 0 } as const;
    for (let n = 0; n < ITEMS; n++) {
      writer.put(fields, Buffer.from(`key ${n}`), VALUE);
      yield* chunks.splice(0);
    }
    samples.push(liveBytes());
    writer.finish();
    yield* chunks;
  }
  const sent = post('/cache/restore');
  const transfer = Promise.all([once(sent, 'response'), pipe(backup(), sent)]);
  // The store executes nothing until its timers run.
  for (let n = 0; n < STALLED_TICKS; n++) await setImmediate();
  samples.push(liveBytes());
  const [[response]] = await cluster.run(transfer);
  expect(await json(response)).toMatchObject({ restored: ITEMS });
  expect(Math.max(...samples) - before).toBeLessThan(MAX_GROWTH_BYTES);
});
