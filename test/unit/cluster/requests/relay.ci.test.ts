/** The fast path for forwarded requests, and their order when they have to leave it. */
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { Dispatcher } from '../../../../src/cluster/requests/dispatcher.js';
import { SessionRelay } from '../../../../src/cluster/requests/forwarding/relay.js';
import type { Session } from '../../../../src/pipeline/sessions/session.js';
import { TokenState } from '../../../../src/pipeline/sessions/tokenState.js';
import { COMMANDS } from '../../../../src/protocol/commands.js';
import { RequestReader } from '../../../../src/protocol/requestReader.js';
import { encodeCall } from '../../../../src/protocol/resp/call.js';
import { responseMessage } from '../../../../src/protocol/response.js';
import { SessionToken } from '../../../../src/protocol/sessionToken.js';
import {
  LEVEL_QUORUM,
  OP_CALL,
  OP_FOR_MASTER,
  OP_INDIRECT,
  OP_READ_CALL,
} from '../../../../src/protocol/wire.js';
import { NORMAL_STATE } from '../../../../src/topology/masters.js';
import type { Strategy } from '../../../../src/topology/topology.js';
import { outcomeOf } from '../../../support/calls.js';
import { replayLine, seed } from '../../../support/seed.js';
import { concat, encodeRequest, OP, type Request, STATUS } from '../../../support/wire.js';
import { firstTopology, member } from '../support/clusters.js';
import { LinkedPipelines, type NodeOptions } from '../support/linkedPipelines.js';

const KEYS = Array.from({ length: 200 }, (_, n) => `key ${n}`);
const { OK, NOT_FOUND, UNAVAILABLE, OUTCOME_UNKNOWN, TIMEOUT } = STATUS;

interface RigOptions extends NodeOptions {
  readonly strategy?: Strategy;
  readonly routesToMaster?: boolean;
}

/** A client of node d. Each key has two copies, and those of `key` are on a and b. */
function rig({ strategy = 'multi-master', routesToMaster = false, ...options }: RigOptions = {}) {
  const members = [...'abcd'].map((id) => member(id, { host: id }));
  const cluster = new LinkedPipelines({ ...firstTopology(members, 2), strategy }, options);
  const node = cluster.node('d');
  const client = node.openClient();
  client.routesToMaster = routesToMaster;
  const keyOf = (owners: string): string =>
    KEYS.find((key) => {
      const ids = node.view.route(Buffer.from(key)).map(({ id }) => id);
      return ids.join('').startsWith(owners);
    }) ?? expect.fail(`no key is on ${owners}`);
  const key = keyOf('ab');
  let nextId = 0;
  const submit = (...requests: Request[]): void => {
    const encoded = requests.map((request) => encodeRequest({ key, id: nextId++, ...request }));
    node.pipeline.submit(client, concat(encoded));
  };
  const send = (...requests: Request[]): void => {
    submit(...requests);
    cluster.run();
  };
  const results = (): (string | number)[] =>
    client.responses
      .toSorted((a, b) => a.id - b.id)
      .map(({ status, body }) => (body.length > 0 ? `${Buffer.from(body)}` : status));
  /** Makes all nodes pass a member over as master. */
  const passOver = (id: string): void => {
    for (const { view } of cluster.nodes.values())
      view.setMasterState({ ...NORMAL_STATE, bypassed: [id] }, view.generation + 1);
  };
  /** The opcodes of the requests in each frame that a node has received. */
  const framesAt = (id: string): number[][] =>
    cluster.node(id).received.map((frame) => {
      const opcodes: number[] = [];
      for (const reader = new RequestReader(frame); reader.next(); ) opcodes.push(reader.opcode);
      return opcodes.filter((opcode) => opcode !== OP_FOR_MASTER);
    });
  return { cluster, node, client, keyOf, key, submit, send, results, framesAt, passOver };
}

const GET = { op: OP.GET };
const INCR = { op: OP.INCR };
const set = (value: string): Request => ({ op: OP.SET, value });

function call(...args: string[]): Request {
  const commands = [args.map((arg) => Buffer.from(arg))];
  return { op: OP_CALL, value: encodeCall({ version: 2, watched: [], commands }) };
}

afterEach(() => vi.restoreAllMocks());

describe.each(['multi-master', 'primary-replica'] as const)('under %s', (strategy) => {
  test.each([false, true])('relays one frame per peer (to the master: %s)', (routesToMaster) => {
    const { cluster, client, keyOf, submit, results, framesAt } = rig({ strategy, routesToMaster });
    const accept = vi.spyOn(Dispatcher.prototype, 'accept');
    const keys = [keyOf('ab'), keyOf('bc'), keyOf('d')];
    for (const request of [set('5'), INCR, INCR, GET])
      submit(...keys.map((key) => ({ ...request, key })));
    cluster.run();
    expect(results()).toEqual([OK, '6', '7', '7'].flatMap((result) => [result, result, result]));
    const frame = [OP.SET, OP.INCR, OP.INCR, OP.GET];
    expect([...'abc'].map(framesAt)).toEqual([[frame], [frame], []]);
    expect([accept.mock.calls.length, client.forwardedBytes]).toEqual([0, 0]);
  });

  test('relays calls and read-only calls in one frame, in order', () => {
    const { send, framesAt, client, key } = rig({ strategy, routesToMaster: true });
    const push = call('LPUSH', key, 'a');
    const count = { ...call('LLEN', key), op: OP_READ_CALL };
    const requests = [count, push, count, call('PEXPIRE', key, '9000'), push, count];
    send(...requests);
    expect(framesAt('a')).toEqual([requests.map(({ op }) => op)]);
    expect(client.responses.map(outcomeOf).join(' ')).toBe(':0 :1 :1 :1 :2 :2');
  });

  test('relays every routed opcode, and responds as the dispatcher does', async () => {
    const routed = COMMANDS.filter((command) => command.routed);
    const relay = vi.spyOn(SessionRelay.prototype, 'route');
    onTestFinished(() => relay.mockRestore());
    const run = async (isRelayed: boolean) => {
      const { cluster, node, client, key, send } = rig({ strategy, routesToMaster: true });
      if (!isRelayed) relay.mockReturnValue('dispatcher');
      for (const [n, { opcode }] of routed.entries()) {
        send(opcode === OP_CALL ? call('APPEND', key, 'x') : { op: opcode });
        // The first CALL loads its code.
        await vi.waitFor(
          () => {
            cluster.run();
            expect(client.responses).toHaveLength(n + 1);
          },
          { interval: 1, timeout: 20_000 },
        );
      }
      expect(node.forwarder.relayed).toBe(isRelayed ? routed.length : 0);
      return client.responses.map(({ id, status, body }) => [id, status, body]);
    };
    expect(await run(true)).toEqual(await run(false));
  });
});

describe('a read-only call above level one', () => {
  const atQuorum = (...args: string[]): Request => ({ ...call(...args), level: LEVEL_QUORUM });
  const read = (key: string): Request => ({ ...atQuorum('GET', key), op: OP_READ_CALL, key });

  test.each([call, atQuorum])('is relayed, and a later write waits for it (%#)', (write) => {
    const { cluster, node, client, key, send, framesAt } = rig({ routesToMaster: true });
    cluster.node('a').stalled = [];
    send(read(key), read(key), write('INCR', key));
    expect([framesAt('a'), node.forwarder.relayed]).toEqual([[[OP_READ_CALL, OP_READ_CALL]], 2]);
    cluster.node('a').resume();
    cluster.run();
    expect(client.responses.slice(0, 2).map(outcomeOf)).toEqual(['$-1', '$-1']);
    expect(framesAt('a').at(-1)).toEqual([OP_CALL]);
  });

  test.each([call, atQuorum])('waits for an earlier write (%#)', (write) => {
    const { cluster, key, send, framesAt } = rig({ routesToMaster: true });
    cluster.node('a').stalled = [];
    send(write('INCR', key), read(key));
    expect(framesAt('a')).toEqual([[OP_CALL]]);
  });

  test.each(['ad', 'da'])('keeps its level if it runs here (owners %s)', (owners) => {
    const { cluster, keyOf, submit, results, passOver, framesAt } = rig({ routesToMaster: true });
    submit(read(keyOf(owners)));
    passOver('a');
    cluster.run(200);
    expect([results(), framesAt('a').at(-1)]).toEqual([['$-1\r\n'], [OP.GET]]);
  });
});

test('a session with a token is not relayed', () => {
  const { node, client, send } = rig();
  client.tokenState = new TokenState(99, new SessionToken());
  send(GET);
  expect([client.responses.length, node.forwarder.relayed]).toEqual([1, 0]);
});

describe('a request waits for relayed ones of its key, and for no others,', () => {
  test.each([
    ['above level one', { ...GET, level: LEVEL_QUORUM }],
    ['of another handler', call('PING')],
  ])('if it is %s', (_, request) => {
    const { cluster, keyOf, send, results, framesAt } = rig();
    cluster.node('a').stalled = [];
    send(INCR, INCR, request, INCR, { ...GET, key: keyOf('c') });
    expect([framesAt('a'), framesAt('b')]).toEqual([[[OP.INCR, OP.INCR]], []]);
    expect(results()).toEqual([NOT_FOUND]);
  });

  test('if it goes to the other end of a chain', () => {
    const { cluster, node, keyOf, send, results, framesAt } = rig({ strategy: 'chain' });
    cluster.node('a').stalled = [];
    send(INCR, INCR, GET, { ...GET, key: keyOf('ac') });
    expect([framesAt('a'), framesAt('b')]).toEqual([[[OP.INCR, OP.INCR]], []]);
    expect([results(), node.forwarder.relayed]).toEqual([[NOT_FOUND], 3]);
  });

  test('if the table has changed', () => {
    const { cluster, send, results, framesAt, passOver } = rig();
    cluster.node('a').stalled = [];
    send(INCR, INCR);
    passOver('a');
    send(INCR);
    expect(framesAt('b')).toEqual([]);
    cluster.node('a').resume();
    cluster.run();
    expect(results()).toEqual(['1', '2', '3']);
    expect(framesAt('b')).toEqual([[OP.INCR], [OP.INCR], [OP.INCR]]);
  });

  test('if its key has become local', () => {
    const { cluster, keyOf, send, results, passOver } = rig({ routesToMaster: true });
    const key = keyOf('ad');
    cluster.node('a').stalled = [];
    send({ ...INCR, key });
    passOver('a');
    send({ ...INCR, key }, { ...GET, key: keyOf('d') });
    expect(results()).toEqual([NOT_FOUND]);
  });
});

test('a request is not relayed ahead of a local one from before the table changed', () => {
  const { cluster, node, client, keyOf, send, framesAt } = rig({ routesToMaster: true });
  const key = keyOf('ad');
  node.view.setMasterState({ ...NORMAL_STATE, bypassed: ['a'] }, 1);
  client.pause();
  send({ ...INCR, key });
  node.view.setMasterState(NORMAL_STATE, 2);
  send({ ...GET, key });
  expect(framesAt('a')).toEqual([]);
  node.pipeline.resume(client);
  cluster.run();
  expect(framesAt('a')).toEqual([[OP.GET]]);
});

test('requests are relayed again once the dispatcher has finished with their key', () => {
  const { node, send, results } = rig();
  send({ ...GET, level: LEVEL_QUORUM }, set('1'), INCR);
  expect(node.forwarder.relayed).toBe(0);
  send(INCR, GET);
  expect([results(), node.forwarder.relayed]).toEqual([[NOT_FOUND, OK, '2', '3', '3'], 2]);
});

test('a scan waits for all relayed requests', () => {
  const { cluster, client, send } = rig();
  cluster.node('a').stalled = [];
  send(set('1'), { op: OP.SCAN, key: '' });
  expect(client.responses).toEqual([]);
  cluster.node('a').resume();
  cluster.run();
  expect(client.responses.map(({ id }) => id)).toEqual([0, 1]);
});

describe('when the peer refuses counters', () => {
  /** Node a has lost its lease, and its keys get other masters 50 ms later. */
  function refusing(options?: RigOptions) {
    const made = rig(options);
    const { cluster, passOver } = made;
    cluster.node('a').progress.replicaState.setLeaseEnd(0);
    const send = (...requests: Request[]): void => {
      made.send(...requests);
      cluster.run(50);
      passOver('a');
      cluster.run(50);
    };
    return { ...made, send };
  }

  test('they wait for the next master, and run there in their order', () => {
    const { send, results } = refusing();
    send(INCR, INCR, INCR);
    expect(results()).toEqual(['1', '2', '3']);
  });

  test('large ones keep their bytes, although others have used the same buffers', () => {
    const { send, submit, keyOf, cluster, results } = refusing();
    const values = [...'xy'].map((it) => it.repeat(20_000));
    const other = { ...set('z'.repeat(20_000)), key: keyOf('bc') };
    submit(other);
    cluster.run();
    submit(...values.map(set));
    cluster.run(10);
    send(other, GET);
    expect(results()).toEqual([OK, OK, OK, OK, values[1]]);
  });

  test('one that a later write has overtaken is not retried', () => {
    const { send, results } = refusing();
    send(INCR, set('5'), INCR);
    expect(results()).toEqual([UNAVAILABLE, OK, '1']);
  });

  test('a later read is repeated behind them', () => {
    const { send, framesAt } = refusing();
    send(INCR, GET);
    const frames = framesAt('a');
    expect([frames[0], frames.at(-2), frames.at(-1)]).toEqual([
      [OP.INCR, OP.GET],
      [OP.INCR],
      [OP.GET],
    ]);
  });

  test("it refuses a Redis client's plain writes and reads too", () => {
    const { send, results } = refusing({ routesToMaster: true });
    send(set('5'), INCR, GET);
    expect(results()).toEqual([OK, '6', '6']);
  });

  test('they fail before their deadline if no other node takes over', () => {
    const { cluster, send, results } = rig();
    cluster.node('a').progress.replicaState.setLeaseEnd(0);
    send({ ...INCR, deadlineMs: 300 });
    cluster.run(200);
    expect(results()).toEqual([]);
    cluster.run(100);
    expect(results()).toEqual([STATUS.NO_MASTER]);
  });
});

test.each(['da', 'ad'])(
  'an isolated node serves only plain requests for a key of %s',
  async (owners) => {
    const { cluster, node, keyOf, send, results } = rig({ routesToMaster: true });
    await new Promise<void>((done) => node.pipeline.calls.whenLoaded(done));
    const key = keyOf(owners);
    node.progress.replicaState.setLeaseEnd(0);
    node.view.setDown(node.view.peerIds);
    node.view.setMasterState({ ...NORMAL_STATE, isIsolated: true }, 1);
    const requests = [call('SET', key, '5'), call('INCR', key), INCR, call('GET', key), GET];
    send(...requests.map((request) => ({ ...request, key })));
    cluster.run(1_000);
    expect(results()).toEqual(['+OK\r\n', STATUS.NO_MASTER, STATUS.NO_MASTER, '$1\r\n5\r\n', '5']);
  },
);

test('once the master is declared dead, its reads are repeated and its writes fail', async () => {
  const { cluster, node, keyOf, send, results, passOver } = rig({ routesToMaster: true });
  await Promise.all(
    [...cluster.nodes.values()].map(
      ({ pipeline }) => new Promise<void>((done) => pipeline.calls.whenLoaded(done)),
    ),
  );
  cluster.node('a').stalled = [];
  const [hash, list] = [keyOf('ac'), keyOf('ad')];
  send(GET);
  send({ ...call('HLEN', hash), key: hash }, { ...call('RPUSH', list, 'x'), key: list });
  expect(results()).toEqual([]);
  for (const { view } of cluster.nodes.values()) view.setDown(['a']);
  passOver('a');
  cluster.run(100);
  expect(results()).toEqual([NOT_FOUND, ':0\r\n', OUTCOME_UNKNOWN]);
  expect(node.pipeline.done).toBe(true);
});

describe.each(['multi-master', 'primary-replica'] as const)('under %s', (strategy) => {
  test('requests reach a live master through another node if the link to it has failed', () => {
    const { cluster, send, results, framesAt } = rig({ strategy, routesToMaster: true });
    cluster.node('a').disconnects.at(-1)?.();
    send(set('5'), INCR, GET);
    expect(results()).toEqual([OK, '6', '6']);
    // The first is the probe.
    expect(framesAt('a')).toEqual([[OP.GET], [OP.SET], [OP.INCR], [OP.GET]]);
    expect(framesAt('b').flat()).toEqual(Array(4).fill(OP_INDIRECT));
  });

  test('no other owner edits in place of a live master that no node reaches', () => {
    const { cluster, send, results } = rig({ strategy, routesToMaster: true });
    for (const disconnect of cluster.node('a').disconnects) disconnect();
    send(INCR);
    cluster.run(3800);
    expect(results()).toEqual([]);
    cluster.run(200);
    expect(results()).toEqual([STATUS.NO_MASTER]);
  });
});

test.each([
  ['has not reached the copy', false, [NOT_FOUND, OUTCOME_UNKNOWN, NOT_FOUND]],
  ['may have reached the copy', true, [UNAVAILABLE, OUTCOME_UNKNOWN, '1']],
])('after a disconnect, the reads around an edit that %s', (_, isReplicated, expected) => {
  const { cluster, node, client, key, send, results } = rig();
  cluster.node('a').stalled = [];
  send(GET, INCR, GET);
  const copy = cluster.node('b');
  if (isReplicated) copy.pipeline.submit(copy.openClient(), encodeRequest({ ...set('1'), key }));
  cluster.run();
  for (const disconnect of cluster.node('a').disconnects) disconnect();
  cluster.run();
  expect(results()).toEqual(expected);
  expect([client.forwardedBytes, node.pipeline.done]).toEqual([0, true]);
});

test('a slow read is hedged, unless a write of its key is in flight', () => {
  const { cluster, keyOf, send, results } = rig();
  cluster.node('a').stalled = [];
  send({ ...GET, key: keyOf('ac') }, set('1'), GET);
  cluster.run(300);
  expect(results()).toEqual([NOT_FOUND]);
  cluster.node('a').resume();
  cluster.run();
  expect(results()).toEqual([NOT_FOUND, OK, '1']);
});

test('each request ends at its own deadline', () => {
  const { cluster, keyOf, send, results } = rig({ routesToMaster: true });
  cluster.node('a').stalled = [];
  send({ ...GET, key: keyOf('ac'), deadlineMs: 50 }, { ...INCR, deadlineMs: 150 }, INCR);
  cluster.run(100);
  expect(results()).toEqual([TIMEOUT]);
  cluster.run(100);
  expect(results()).toEqual([TIMEOUT, OUTCOME_UNKNOWN]);
});

test('a session gets BUSY beyond its memory budget', () => {
  const { client, send, results } = rig({ maxPipelinedBytes: 1000 });
  send(INCR, INCR, INCR, INCR);
  expect([results(), client.forwardedBytes]).toEqual([['1', '2', '3', STATUS.BUSY], 0]);
});

test("a session is delayed when its thread's budget is short, and keeps its order", () => {
  const budget = { waitingBytes: 128 * 1024, connectionBytes: 1024 * 1024 };
  const { cluster, client, send, results } = rig({ budget });
  cluster.node('a').stalled = [];
  send(...Array.from({ length: 300 }, () => INCR));
  expect(client.forwardedBytes).toBeLessThan(budget.waitingBytes);
  cluster.node('a').resume();
  cluster.run();
  expect(results()).toEqual(Array.from({ length: 300 }, (_, n) => `${n + 1}`));
});

test('releases a key that its session locks while an earlier response is delivered', () => {
  const { cluster, node, client, key, submit, send, results } = rig();
  // Its response is not relayed, and so separates the client's two in the peer's message.
  const other = node.openClient();
  other.tokenState = new TokenState(99, new SessionToken());
  const deliver = client.deliver.bind(client);
  vi.spyOn(client, 'deliver').mockImplementationOnce((...args) => {
    submit({ ...GET, level: LEVEL_QUORUM });
    return deliver(...args);
  });
  submit(GET);
  node.pipeline.submit(other, encodeRequest({ ...GET, key, id: 0 }));
  submit(GET);
  cluster.run();
  send(set('a'));
  expect(results()).toEqual([NOT_FOUND, NOT_FOUND, NOT_FOUND, OK]);
});

describe('calls that are relayed in batches', () => {
  interface Arrival {
    readonly session: Session;
    readonly id: number;
    readonly opcode: number;
    /** The id that the client has given it. */
    readonly number: number;
  }

  /** Runs a random script, in which the master answers, refuses, reorders or ignores the calls. */
  function runScript(scriptSeed: number, isBatched: boolean) {
    const { cluster, node, client, keyOf, results } = rig({ routesToMaster: true });
    const random = seededRandom(scriptSeed);
    const keys = [keyOf('ab'), keyOf('ac')];
    const arrivals: Arrival[] = [];
    const arrivedByKey = keys.map((): number[] => []);
    const master = cluster.node('a').pipeline;
    vi.spyOn(master, 'submit').mockImplementation((session, frame) => {
      for (const reader = new RequestReader(frame); reader.next(); ) {
        const { id, opcode } = reader;
        if (opcode === OP_FOR_MASTER) continue;
        const number = Number(/#(\d+)/.exec(`${Buffer.from(reader.value())}`)?.[1]);
        arrivals.push({ session, id, opcode, number });
        arrivedByKey[keys.indexOf(`${Buffer.from(reader.key())}`)]?.push(number);
      }
    });
    let sent = 0;
    const nextCall = (): Uint8Array => {
      const key = keys[random.below(keys.length)] as string;
      const [name, op] = random.below(2) === 0 ? ['HGET', OP_READ_CALL] : ['HDEL', OP_CALL];
      return encodeRequest({ ...call(name, key, `#${sent}`), op, key, id: sent++ });
    };
    const sendRead = (): void => {
      const frame = concat(Array.from({ length: 1 + random.below(6) }, nextCall));
      node.pipeline.directAccess(client, 0);
      const peer = node.pipeline.router.directAccessTo(client, Buffer.from(keys[0] as string));
      const generation = node.pipeline.router.routeGeneration as number;
      if (isBatched && typeof peer === 'object')
        node.pipeline.submitForPeer(client, frame, peer, generation);
      else node.pipeline.submit(client, frame);
    };
    const answer = (status: number, index = 0): void => {
      const [arrival] = arrivals.sort((a, b) => a.number - b.number).splice(index, 1);
      arrival?.session.send(responseMessage({ ...arrival, status }));
    };
    const steps = [
      ...Array.from({ length: 3 }, () => sendRead),
      ...Array.from({ length: 12 }, () => () => answer(OK)),
      () => answer(OK, random.below(4)),
      () => answer(STATUS.NOT_MASTER),
      () => node.pipeline.submit(client, nextCall()),
      () => node.view.setMasterState(NORMAL_STATE, node.view.generation + 1),
      () => cluster.run(random.below(10) === 0 ? 3000 : 30),
    ];
    for (let n = 0; n < 40; n++) {
      steps[random.below(steps.length)]?.();
      cluster.run();
    }
    if (random.below(2) === 0) for (const disconnect of cluster.node('a').disconnects) disconnect();
    cluster.run(12_000);
    expect([results().length, client.forwardedBytes, node.pipeline.done]).toEqual([sent, 0, true]);
    return { results: results(), arrivedByKey };
  }

  test('are retried, ordered and answered like single ones', () => {
    const sendBatch = vi.spyOn(SessionRelay.prototype, 'sendBatch');
    const replay = replayLine('test/unit/cluster/requests/relay.ci.test.ts');
    for (let n = 0; n < 20; n++)
      expect(runScript(seed + n, true), replay).toEqual(runScript(seed + n, false));
    expect(sendBatch.mock.results.map(({ value }) => value)).toContain(true);
  });
});
