import { expect, onTestFinished, test, vi } from 'vitest';
import { seededRandom } from '../../../src/base/random.js';
import { callRequest as clientCall } from '../../../src/client/calls/redisCall.js';
import { offerFrame } from '../../../src/pipeline/monitoring/monitoredFrames.js';
import {
  KEPT_REQUESTS,
  LEASE_MS,
  MAX_VIEWERS,
  type MonitorQuery,
} from '../../../src/pipeline/monitoring/requestMonitor.js';
import { quotedWords } from '../../../src/prompt/liveRequests.js';
import { pack } from '../../../src/protocol/messagePack.js';
import { requestFrame } from '../../../src/protocol/request.js';
import { encodeTaggedEntry } from '../../../src/protocol/taggedEntry.js';
import { ENCODING_MSGPACK, ENCODING_RAW, TYPE_TAGGED } from '../../../src/protocol/wire.js';
import { KEYED_COMMANDS } from '../../../src/redis/engine/commandTable.js';
import { keysOf } from '../../../src/redis/engine/redisCommand.js';
import type { RespConnection } from '../../../src/redis/port/respConnection.js';
import { MonitoredCommands } from '../../../src/redis/scripting/monitoredCommands.js';
import { PEER, UNAUTHENTICATED } from '../../../src/security/principal.js';
import { frameOf, get, set } from '../../e2e/support/rawSocket.js';
import { call } from '../../support/callFixture.js';
import { PipelineHarness } from '../../support/pipelineHarness.js';
import { connect, newNode, withoutDirectAccess } from '../redis/port/support/localNode.js';

const ALL = { id: 'all', readable: [''] };
const FROM = { protocol: 'websocket', label: 'shop 10.0.0.1' } as const;

/** Opens a subscription, and returns a function that polls it. */
function watch({ recorder }: PipelineHarness, filter: Partial<MonitorQuery> = {}) {
  const poll = () => recorder.monitor.poll({ ...ALL, id: JSON.stringify(filter), ...filter });
  poll();
  return () => poll()?.requests.map((it) => quotedWords(it).replaceAll('"', ''));
}

test('looks at requests only during a lease, and only at those of clients with a login', () => {
  const node = new PipelineHarness();
  const offer = vi.spyOn(node.recorder.monitor, 'offer');
  const send = (session = node.session()) => node.pipeline.submit(session, frameOf(get(0, 'k')));
  send();
  const take = watch(node);
  for (const principal of [undefined, PEER, UNAUTHENTICATED]) send(node.session(principal));
  expect(take()).toEqual(['get k']);
  node.timers.advance(LEASE_MS + 1);
  send();
  expect(offer).toHaveBeenCalledTimes(1);
});

test('keeps an even sample for a slow viewer, and filters before it samples', () => {
  const node = new PipelineHarness();
  const { monitor } = node.recorder;
  monitor.poll(ALL);
  const filters = [{ prefix: '4321' }, { database: 2, client: 'shop' }, { client: 'other' }];
  const takes = filters.map((filter) => watch(node, filter));
  for (let n = 0; n < 5000; n++)
    offerFrame(monitor, FROM, requestFrame({ ...get(0, `${n}`), database: n === 7 ? 2 : 0 }));
  const report = monitor.poll(ALL);
  const keys = report?.requests.map(({ key }) => Number(key)) ?? [];
  expect([report?.matched, keys.length]).toEqual([5000, KEPT_REQUESTS]);
  expect(keys).toEqual([...keys].sort((a, b) => a - b));
  expect(keys.filter((n) => n < 2500).length / keys.length).toBeCloseTo(0.5, 0.7);
  expect(takes.map((take) => take())).toEqual([['get 4321'], ['get 7'], []]);
});

test('limits the viewers, and drops what it has kept for a role that has changed', () => {
  const {
    recorder: { monitor },
    timers,
  } = new PipelineHarness();
  for (let n = 0; n < MAX_VIEWERS; n++) monitor.poll({ ...ALL, id: `${n}` });
  expect(monitor.poll(ALL)).toBeNull();
  offerFrame(monitor, FROM, frameOf(get(0, 'k')));
  expect(monitor.poll({ id: '0', readable: [] })).toMatchObject({ started: true, requests: [] });
  timers.advance(LEASE_MS + 1);
  expect(monitor.poll(ALL)).not.toBeNull();
});

test('shows a call as its command, shortens it, and survives damaged frames', () => {
  const node = new PipelineHarness();
  const [take, takeOwn] = [watch(node), watch(node, { readable: ['s'] })];
  const frame = frameOf(
    call(`sadd s${' m'.repeat(40)}`),
    call('AUTH secret'),
    set(0, 'k', 'v'.repeat(130)),
  );
  offerFrame(node.recorder.monitor, FROM, frame);
  expect(take()).toEqual([
    `sadd s${' m'.repeat(31)} ... (9 more arguments)`,
    'auth (redacted)',
    `set k ${'v'.repeat(128)}... (2 more bytes)`,
  ]);
  expect(takeOwn()).toEqual(['sadd s (redacted)', 'auth (redacted)', 'set (redacted)']);
  const random = seededRandom(1);
  for (let n = 0; n < 3000; n++) {
    const damaged = Uint8Array.from(frame);
    damaged[n % frame.length] = random.below(256);
    offerFrame(node.recorder.monitor, FROM, damaged);
  }
});

test.each([true, false])(
  'shows each Redis command once, with direct access: %s',
  async (direct) => {
    const node = direct ? newNode() : withoutDirectAccess(newNode());
    let connection: RespConnection | undefined;
    const send = await connect(node, {
      onConnection: (it) => {
        connection = it;
      },
    });
    const [take, takeThird] = [watch(node), watch(node, { database: 3 })];
    const lines = [
      'set a x',
      'incr a',
      'multi',
      'get a',
      'exec',
      'eval return 0',
      'select 3',
      'get b',
    ];
    await send(...lines);
    expect([take(), takeThird()]).toEqual([lines, ['get b']]);
    for (const part of ['*0\r\n*-1\r\n*1\r\n$4\r\nPING\r\nget c\r\n*1\r\n$4\r\nPI', 'NG\r\n']) {
      connection?.socket.emit('data', Buffer.from(part));
      node.timers.runUntilIdle();
    }
    expect(take()).toEqual(['ping', 'get c', 'ping']);
  },
);

test.each([true, false])(
  'shows commands after their script, with direct access: %s',
  async (direct) => {
    const node = direct ? newNode() : withoutDirectAccess(newNode());
    const send = await connect(node, { hasPeers: false });
    const add = vi.spyOn(MonitoredCommands.prototype, 'add');
    onTestFinished(() => add.mockRestore());
    const script = "eval redis.call('INCR','n') 1 n";
    await send(script);
    expect(add).not.toHaveBeenCalled();
    const take = watch(node);
    await send(script);
    await send('multi', script, 'exec');
    expect(take()).toEqual([script, 'incr n', 'multi', script, 'exec', 'incr n']);
    // KEYS makes the script start again in the exclusive section.
    await send("eval redis.call('incr','n');redis.call('keys','*');error() 1 n");
    expect(take()?.slice(1)).toEqual(['incr n', 'keys *']);
    expect(add).toHaveBeenCalledTimes(6);
  },
);

test('limits the commands of a script by role and by size', async () => {
  const node = newNode();
  const send = await connect(node, { hasPeers: false });
  const takes = [[''], ['own']].map((readable) => watch(node, { readable, client: 'lua' }));
  const calls = ["'set','x',1", "'echo','x'", "'secret'", "'get','own'"];
  await send(`eval ${calls.map((it) => `redis.pcall(${it})`).join(';')} 0`);
  expect(takes.map((take) => take())).toEqual([
    ['set x 1', 'echo x', 'unknown (redacted)', 'get own'],
    ['set', 'echo', 'unknown', 'get own'].map((it) => `${it} (redacted)`),
  ]);
  const commands = new MonitoredCommands(node.recorder.monitor);
  commands.add(new Uint8Array(5_000_000));
  commands.offer(0);
  expect(takes[0]?.()).toEqual(['skipped 1']);
});

test('shows MessagePack as JSON, unless it is malformed, costly or not declared', () => {
  const node = new PipelineHarness();
  const [take, takeOther] = [watch(node), watch(node, { readable: ['other'] })];
  const value = Buffer.from(pack({ a: [1] }));
  const tags = new Map([['t', 'x'.repeat(16)]]);
  for (const stored of [
    { value, encoding: ENCODING_MSGPACK },
    { value: encodeTaggedEntry(tags, value, ENCODING_MSGPACK), encoding: TYPE_TAGGED },
    { value: pack(Array(100).fill({ a: 'x'.repeat(100) })), encoding: ENCODING_MSGPACK },
    { value, encoding: ENCODING_RAW },
    { value: value.subarray(0, 3), encoding: ENCODING_MSGPACK },
    { value: pack(Array(50_000).fill({})), encoding: ENCODING_MSGPACK },
  ])
    offerFrame(node.recorder.monitor, FROM, requestFrame({ ...set(0, 'k', ''), ...stored }));
  const starts = take()?.map((line) => line.replaceAll('\\', '').slice(6, 13));
  expect(starts).toEqual(['{a:[1]}', '{a:[1]}', '[{a:xxx', 'x81xa1a', 'x81xa1a', 'xdcxc3P']);
  expect(takeOther()).toEqual(Array(6).fill('set (redacted)'));
});

test('does not show a whole command that was sent as its name', () => {
  const node = new PipelineHarness();
  const take = watch(node, { readable: [] });
  offerFrame(node.recorder.monitor, FROM, frameOf(clientCall('AUTH secret', [['AUTH secret']])));
  expect(take()).toEqual(['unknown (redacted)']);
});

test('shows no credentials, and nothing about keys that the role may not read', async () => {
  const node = newNode();
  const send = await connect(node, { hasPeers: false });
  const take = watch(node);
  await send('AUTH secret', 'hello 9 auth u secret', 'config secret', 'auht secret', 'secret');
  expect(take()).toEqual(
    ['auth', 'hello', 'config', 'unknown', 'unknown'].map((name) => `${name} (redacted)`),
  );
  const readable = [['own', 1] as const];
  const [own, probe] = [watch(node, { readable }), watch(node, { readable, prefix: 'x' })];
  await send('set own 1', 'mset x 1 own 1', 'eval return 1 own x', 'echo x', 'select 1', 'get own');
  const hidden = ['mset own', 'eval own', 'echo', 'select', 'get'].map((it) => `${it} (redacted)`);
  expect([own(), probe()]).toEqual([['set own 1', ...hidden], []]);
});

/** Each command's example with one unreadable key, and with wrong numbers or missing arguments. */
function* mistakenCommands(): Generator<string> {
  for (const { name, example, keys: spec } of KEYED_COMMANDS) {
    const start = `${name.replace('|', ' ')} `;
    const line = example.split('; ').find((it) => it.toLowerCase().startsWith(start));
    const args = (line ?? `${name} body 2 a b`).split(' ').map((word) => Buffer.from(word));
    const keys = keysOf(spec, args);
    const isVariadic = !('last' in spec) || spec.last < 0;
    const added = 'step' in spec && spec.step === 2 ? ['own', 'value'] : ['own'];
    for (const hidden of keys) {
      const words = args.flatMap((word) => {
        if (word === hidden)
          return [...(isVariadic && word === keys.at(-1) ? added : []), 'secret'];
        return keys.includes(word) ? 'own' : `${word}`;
      });
      for (let end = words.indexOf('secret') + 1; end <= words.length; end++)
        yield words.slice(0, end).join(' ');
      if (!('countAt' in spec)) continue;
      for (const count of ['0', '1', '2', '3', '99', '-1', 'x'])
        yield words.map((word, at) => (at === spec.countAt ? count : word)).join(' ');
    }
  }
  yield* ['sort own by secret', 'sort_ro own get secret', 'sort own store secret store own'];
}

test('shows no unreadable key of any Redis command, even if its keys are miscounted', async () => {
  const node = newNode();
  const send = await connect(node);
  const [take, takeOwn] = [watch(node), watch(node, { readable: ['own'] })];
  const leaks: string[] = [];
  for (const line of mistakenCommands()) {
    // In a transaction, nothing blocks.
    await send('multi', line, 'discard');
    expect(take()?.join()).toContain('secret');
    if (takeOwn()?.join().includes('secret')) leaks.push(line);
  }
  expect(leaks).toEqual([]);
  await send('mset own 1 own2 2', 'zunion 1 own secret');
  expect(takeOwn()).toEqual(['mset own 1 own2 2', 'zunion own (redacted)']);
});
