/** PUBLISH on the Redis port of one thread, over real sockets. */

import { createServer } from 'node:net';
import { expect, it, onTestFinished, vi } from 'vitest';
import { systemRuntime } from '../../../../src/base/runtime.js';
import { LAZY_CALL_RUNNER } from '../../../../src/node/commandRunner.js';
import { loadThreadPorts } from '../../../../src/node/threadPorts.js';
import { SharedState } from '../../../../src/pipeline/sharedState.js';
import { RequestReader } from '../../../../src/protocol/requestReader.js';
import { OP_PUBLISH } from '../../../../src/protocol/wire.js';
import { listenOn } from '../../../../src/server/listeners/listenOn.js';
import { ServerThread } from '../../../../src/server/serverThread.js';
import { Store } from '../../../../src/store/store.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { LIMITS } from '../../../support/connectionHarness.js';
import { plainValue, RespClient } from '../../../support/respClient.js';

async function setUp() {
  const store = Store.create({ memoryBytes: 8 * 2 ** 20, maxValueBytes: 1024, lanes: 1 });
  const thread = new ServerThread({
    callRunner: LAZY_CALL_RUNNER,
    ...systemRuntime,
    store,
    lane: store.openLane(0),
    sharedState: SharedState.create(1),
    limits: { ...LIMITS, maxBackpressureBytes: 2 ** 20, frameTimeoutMs: 600_000 },
    security: undefined,
    writeAudit: () => {},
    // EVAL only tells the main thread of its script.
    handleAdmin: async () => null as never,
    cluster: new ClusterView(),
    log: undefined,
    clusterState: undefined,
    onFailure: (error) => expect.fail(String(error)),
  });
  const ports = (await loadThreadPorts(['resp']))(thread);
  const server = createServer((socket) => ports.accept('resp', socket));
  const port = await listenOn(server, '127.0.0.1', 0);
  onTestFinished(() => {
    server.close();
    ports.destroy();
    thread.stop();
  });
  /** The opcodes of each frame that the pipeline has been given. */
  const frames: number[][] = [];
  const submit = thread.pipeline.submit.bind(thread.pipeline);
  vi.spyOn(thread.pipeline, 'submit').mockImplementation((session, frame) => {
    const opcodes: number[] = [];
    for (const reader = new RequestReader(frame); reader.next(); ) opcodes.push(reader.opcode);
    frames.push(opcodes);
    submit(session, frame);
  });
  return { frames, connect: () => RespClient.connect(port) };
}

it('messages share a frame, and the commands between them need none', async () => {
  const { frames, connect } = await setUp();
  const client = await connect();
  const lines = ['SET k v', 'PUBLISH a 1', 'spublish b 2', 'Publish c 3', 'GET k', 'PUBLISH d 4'];
  const replies = await client.pipeline(lines.map((line) => line.split(' ')));
  expect(replies.map(plainValue)).toEqual(['OK', 0, 0, 0, 'v', 0]);
  expect(frames).toEqual([[OP_PUBLISH, OP_PUBLISH, OP_PUBLISH, OP_PUBLISH]]);
});

it('replies as a transaction does, which takes the other path', async () => {
  const { connect } = await setUp();
  const [client, subscriber] = [await connect(), await connect()];
  await subscriber.pipeline([
    ['SUBSCRIBE', 'a'],
    ['PSUBSCRIBE', '*'],
  ]);
  const commands = ['PUBLISH', 'SPUBLISH'].flatMap((name) =>
    ['a', 'b', '', 'c'.repeat(65_536)].flatMap((channel) =>
      ['', 'x'.repeat(200), 'x'.repeat(1025)].map((payload) => [name, channel, payload]),
    ),
  );
  const direct = await client.pipeline(commands);
  for (const [n, command] of commands.entries()) {
    const [, , exec] = await client.pipeline([['MULTI'], command, ['EXEC']]);
    expect(exec?.items?.map(plainValue)).toEqual(direct.slice(n, n + 1).map(plainValue));
  }
});

it('keeps the order of a long pipeline, with the messages of scripts', async () => {
  const { connect } = await setUp();
  const [client, subscriber] = [await connect(), await connect()];
  await subscriber.call('SUBSCRIBE', 'a');
  const texts = Array.from({ length: 1000 }, (_, n) => `${n}`);
  const script = "return redis.call('PUBLISH', 'a', ARGV[1])";
  const replies = await client.pipeline(
    texts.map((text, n) => (n % 400 === 7 ? ['EVAL', script, 0, text] : ['PUBLISH', 'a', text])),
  );
  expect(replies.map(plainValue)).toEqual(texts.map(() => 1));
  for (const text of texts) expect((await subscriber.read()).items?.[2]?.text).toBe(text);
});
