import { afterEach, describe, expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { firstVersionAt } from '../../../../src/base/versionTime.js';
import {
  decodeWatermarkRequest,
  watermarkRequest,
  watermarkResponse,
} from '../../../../src/cluster/replication/watermarkCheck.js';
import { Delivery } from '../../../../src/cluster/requests/delivery/delivery.js';
import { ReadYourWrites } from '../../../../src/cluster/requests/delivery/readYourWrites.js';
import { tokenService } from '../../../../src/cluster/requests/tokenService.js';
import { ReplicationProgress } from '../../../../src/cluster/shared/replicationProgress.js';
import { Forwarder } from '../../../../src/cluster/transport/forwarder.js';
import { NO_CREDENTIALS } from '../../../../src/cluster/transport/peerCredentials.js';
import type { LinkFactory } from '../../../../src/cluster/transport/peerLink.js';
import { Session } from '../../../../src/pipeline/sessions/session.js';
import { TokenState } from '../../../../src/pipeline/sessions/tokenState.js';
import { Services } from '../../../../src/pipeline/stages/services.js';
import { requestFrame } from '../../../../src/protocol/request.js';
import { RequestReader } from '../../../../src/protocol/requestReader.js';
import { responseMessage } from '../../../../src/protocol/response.js';
import { ResponseReader } from '../../../../src/protocol/responseReader.js';
import { readToken, SessionToken } from '../../../../src/protocol/sessionToken.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { FLAG_BEST_EFFORT, OP_GET, OP_SESSION, OP_SET } from '../../../../src/protocol/wire.js';
import { CLIENT, PEER, type Principal } from '../../../../src/security/principal.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { bytesOf, fieldOf, hex, vectorsOf } from '../../protocol/support/vectors.js';
import { firstTopology, member } from '../support/clusters.js';

/** The time in the protocol's vectors. */
const TIME_MS = 1_700_000_000_000;
const RUN_A = '0123456789abcdef';
const RUN_B = '00000000000000ff';

const services = new Services([tokenService]);
const timers = new ManualTimers();
/** Longer than a frame waits for a watermark. */
const PAST_WAIT_MS = 150;

function pass(spanMs: number): void {
  for (let ms = 0; ms < spanMs; ms++) {
    timers.runUntilIdle();
    timers.advance(1);
  }
}

class Client extends Session {
  readonly received: Uint8Array[] = [];

  constructor(principal: Principal) {
    super(principal);
    // Only an open session gets responses.
    this.execution.slot = 1;
  }

  record(responses: Uint8Array): void {
    this.received.push(responses.slice());
  }

  override deliver(responses: Uint8Array): boolean {
    this.record(responses);
    return false;
  }

  override overflow(): void {
    this.execution.slot = -1;
  }
}

interface TestNode {
  readonly progress: ReplicationProgress;
  readonly view: ClusterView;
  readonly readYourWrites: ReadYourWrites;
  readonly delivery: Delivery;
  readonly resumed: Uint8Array[];
  readonly forwarder: Forwarder;
}

function createNode(id: string, run: string, makeLink: LinkFactory): TestNode {
  const progress = ReplicationProgress.create(2, run);
  const view = new ClusterView();
  view.identify(id);
  view.setTopology(firstTopology([member('a'), member('b')], 2));
  const resumed: Uint8Array[] = [];
  const clock = timers;
  const random = seededRandom(1);
  const shared = { clock, timers, random, makeLink, credentials: NO_CREDENTIALS, self: () => id };
  const forwarder = new Forwarder(shared);
  const lane = { arenaLanes: [{ clearVersion: () => firstVersionAt(TIME_MS) }] };
  const delivery = new Delivery({ view, progress, forwarder, clock, timers, lane });
  const readYourWrites = new ReadYourWrites({
    view,
    progress,
    forwarder,
    timers,
    maxWaitingBytes: 100,
    delivery,
    resume: (_, frame) => void resumed.push(frame),
  });
  return { progress, view, readYourWrites, delivery, resumed, forwarder };
}

const noLink: LinkFactory = () => ({ up: false, failed: true, start() {}, drop() {}, stop() {} });

/** Nodes a and b, with a synchronous link from b to a. */
function pair(): { a: TestNode; b: TestNode; rowOfA: number; rowOfB: number } {
  const a = createNode('a', RUN_A, noLink);
  const toA: LinkFactory = (deps) => {
    const peer = new Client(CLIENT);
    peer.principal = PEER;
    peer.deliver = (responses) => {
      const reader = new ResponseReader();
      reader.reset(responses.slice());
      deps.onResponses(reader);
      return false;
    };
    const send = (frame: Uint8Array): void => {
      const reader = new RequestReader(frame);
      while (reader.next()) a.delivery.handleCheck(peer, reader, frame);
    };
    const start = (): void => deps.onUp(send, RUN_A);
    return { up: true, failed: false, start, drop() {}, stop() {} };
  };
  const b = createNode('b', RUN_B, toA);
  const rowOfB = a.progress.peers.allocateRow('b') as number;
  const rowOfA = b.progress.peers.allocateRow('a') as number;
  a.progress.peers.setRunId(rowOfB, RUN_B);
  b.progress.peers.setRunId(rowOfA, RUN_A);
  b.progress.peers.setRepairedGeneration(rowOfA, a.progress.peers.generation(rowOfB));
  return { a, b, rowOfA, rowOfB };
}

const nodes: TestNode[] = [];
afterEach(() => {
  for (const { delivery, forwarder } of nodes.splice(0)) {
    delivery.stop();
    forwarder.stop();
  }
});

function rig() {
  const created = pair();
  nodes.push(created.a, created.b);
  const client = new Client(CLIENT);
  const token = new SessionToken();
  const tokenState = new TokenState(9, token);
  client.tokenState = tokenState;
  return { ...created, client, token, tokenState };
}

const frame = (n: number): Uint8Array => Uint8Array.of(n);
const watermarkOfA = (round: number, run = RUN_A) => ({ id: 'a', run, round, timeMs: TIME_MS });

describe('SESSION requests', () => {
  test.each(vectorsOf('session').map((v) => [v.name, v] as const))(
    'match the protocol vector: %s',
    (_, v) => {
      const client = new Client(CLIENT);
      const request = bytesOf(v, 'request');
      expect(services.request(client, request)).toBeUndefined();
      expect(client.received.map(hex)).toEqual([hex(bytesOf(v, 'response'))]);
      const actual = client.tokenState?.token.watermarks
        .map((m) => `${m.id}/${m.run}/${m.round}/${m.timeMs}`)
        .join(' ');
      expect(actual).toBe(fieldOf(v, 'watermarks'));
      const text = fieldOf(v, 'text');
      if (text === undefined || client.tokenState === undefined) return;
      expect(Buffer.from(client.tokenState.token.encode()).toString('base64url')).toBe(text);
      expect(readToken(Buffer.from(text, 'base64url'))?.watermarks).toEqual(
        client.tokenState.token.watermarks,
      );
    },
  );

  test('merge tokens, pass on the rest of the frame and are forbidden to peers', () => {
    const client = new Client(CLIENT);
    const [two, empty] = vectorsOf('session').map((v) => bytesOf(v, 'request'));
    const both = Buffer.concat([empty ?? frame(0), two ?? frame(0), frame(1)]);
    expect([...(services.request(client, both) ?? [])]).toEqual([1]);
    expect(client.tokenState?.token.watermarks.length).toBe(2);
    expect(client.received.length).toBe(2);
    const peer = new Client(CLIENT);
    peer.principal = PEER;
    services.request(peer, two ?? frame(0));
    expect(peer.tokenState).toBeUndefined();
    expect(peer.received[0]?.[8]).toBe(STATUS.FORBIDDEN);
  });
});

describe('token updates', () => {
  test.each(vectorsOf('token-update').map((v) => [v.name, v] as const))(
    'match the protocol vector: %s',
    (_, v) => {
      const { a, tokenState, token } = rig();
      for (let round = 1; round <= 6; round++) expect(a.progress.beginRound()).toBe(round);
      const response = responseMessage({ id: 3, opcode: OP_SET, status: STATUS.OK });
      expect(hex(a.readYourWrites.appendToken(tokenState, response))).toBe(
        hex(bytesOf(v, 'message')),
      );
      expect(token.watermarks).toEqual([watermarkOfA(7)]);
    },
  );

  test('are not appended to reads or errors', () => {
    const { a, tokenState } = rig();
    for (const [opcode, status] of [
      [OP_GET, STATUS.OK],
      [OP_SET, STATUS.UNAVAILABLE],
    ] as const) {
      const response = responseMessage({ id: 3, opcode, status });
      expect(a.readYourWrites.appendToken(tokenState, response)).toBe(response);
    }
  });
});

describe('watermark checks', () => {
  test.each(vectorsOf('check-watermark').map((v) => [v.name, v] as const))(
    'match the protocol vector: %s',
    (_, v) => {
      const check = { id: 'b', runId: RUN_B, watermark: watermarkOfA(7), topologyVersion: 5 };
      const request = bytesOf(v, 'request');
      expect(hex(watermarkRequest(check, 100))).toBe(hex(request));
      const reader = new RequestReader(request);
      expect(reader.next() && decodeWatermarkRequest(reader, request)).toEqual(check);
      const result = { generation: 0, ackedRound: 8, current: watermarkOfA(9) };
      expect(hex(responseMessage(watermarkResponse(0, result)))).toBe(hex(bytesOf(v, 'response')));
    },
  );

  test.each([
    ['an older topology', 0, STATUS.UNAVAILABLE],
    ['the same topology', 1, STATUS.OK],
  ])('respond to a peer with %s', (_, version, status) => {
    const { a, client, rowOfB } = rig();
    client.principal = PEER;
    a.progress.peers.raiseAckedRound(rowOfB, 7);
    const check = { id: 'b', runId: RUN_B, watermark: watermarkOfA(7), topologyVersion: version };
    const request = watermarkRequest(check, 1000);
    const reader = new RequestReader(request);
    reader.next();
    a.delivery.handleCheck(client, reader, request);
    pass(PAST_WAIT_MS);
    expect(client.received[0]?.[8]).toBe(status);
  });

  test('are forbidden to clients', () => {
    const { a, client } = rig();
    const request = watermarkRequest(
      { id: 'b', runId: RUN_B, watermark: undefined, topologyVersion: 0 },
      100,
    );
    const reader = new RequestReader(request);
    reader.next();
    a.delivery.handleCheck(client, reader, request);
    expect(client.received[0]?.[8]).toBe(STATUS.FORBIDDEN);
  });
});

describe('a frame with a token', () => {
  test('is held until the node reaches the watermark, and only once', () => {
    const { a, b, rowOfB, client, token, tokenState } = rig();
    token.record(watermarkOfA(5));
    expect(b.readYourWrites.hold(client, tokenState, frame(1))).toBe(true);
    expect(b.readYourWrites.hold(client, tokenState, frame(2))).toBe(true);
    a.progress.peers.raiseAckedRound(rowOfB, 4);
    pass(30);
    expect(b.resumed).toEqual([]);
    a.progress.peers.raiseAckedRound(rowOfB, 6);
    pass(30);
    expect(b.resumed.map(([n]) => n)).toEqual([1, 2]);
    expect(tokenState.unmet).toEqual([]);
    token.record(watermarkOfA(6));
    expect(b.readYourWrites.hold(client, tokenState, frame(3))).toBe(false);
  });

  test('proceeds after the wait, and reads then include the issuing node', () => {
    const { b, client, token, tokenState } = rig();
    token.record(watermarkOfA(5));
    expect(b.readYourWrites.hold(client, tokenState, frame(1))).toBe(true);
    pass(PAST_WAIT_MS);
    expect(b.resumed.length).toBe(1);
    expect(tokenState.unmet).toEqual([watermarkOfA(5)]);
    const { ids, lost } = b.readYourWrites.requiredNodes(tokenState, 'b');
    expect([[...ids], lost]).toEqual([['a'], false]);
  });

  test('does not count dropped writes until they are repaired', () => {
    const { a, b, rowOfA, rowOfB, client, token, tokenState } = rig();
    token.record(watermarkOfA(5));
    a.progress.peers.markDropped(rowOfB);
    a.progress.peers.raiseAckedRound(rowOfB, 9);
    expect(b.readYourWrites.hold(client, tokenState, frame(1))).toBe(true);
    pass(PAST_WAIT_MS);
    expect(b.resumed.length).toBe(1);
    expect(tokenState.unmet).toEqual([watermarkOfA(5)]);
    expect(b.progress.peers.takeRepairRequest(rowOfA)).toBe(true);
    expect(b.progress.peers.takeRepairRequest(rowOfA)).toBe(false);
    b.progress.peers.setRepairedGeneration(rowOfA, a.progress.peers.generation(rowOfB));
    expect(b.readYourWrites.hold(client, tokenState, frame(2))).toBe(true);
    pass(PAST_WAIT_MS);
    expect(b.resumed.length).toBe(2);
    expect(tokenState.unmet).toEqual([]);
  });

  test('does not count the progress of another run of this node', () => {
    const { a, rowOfB, b, client, token, tokenState } = rig();
    a.progress.peers.raiseAckedRound(rowOfB, 9);
    a.progress.peers.setRunId(rowOfB, '00000000000000aa');
    token.record(watermarkOfA(5));
    expect(b.readYourWrites.hold(client, tokenState, frame(1))).toBe(true);
    pass(PAST_WAIT_MS);
    expect(b.resumed.length).toBe(1);
    expect(tokenState.unmet).toEqual([watermarkOfA(5)]);
  });

  test('does not wait for an ended run, and reads then query all owners', () => {
    const { b, client, token, tokenState } = rig();
    token.record(watermarkOfA(5, '00000000000000aa'));
    expect(b.readYourWrites.hold(client, tokenState, frame(1))).toBe(true);
    pass(PAST_WAIT_MS);
    expect(b.resumed.length).toBe(1);
    expect(b.readYourWrites.hold(client, tokenState, frame(2))).toBe(false);
    expect(b.readYourWrites.requiredNodes(tokenState, 'b')).toEqual({
      ids: new Set(),
      unreachable: [],
      lost: true,
    });
  });

  test('does not wait for a node that is declared dead, and reads then need a witness', () => {
    const { b, client, token, tokenState } = rig();
    token.record(watermarkOfA(5));
    b.view.setDown(['a']);
    expect(b.readYourWrites.hold(client, tokenState, frame(1))).toBe(false);
    expect(b.readYourWrites.requiredNodes(tokenState, 'b')).toEqual({
      ids: new Set(),
      unreachable: [watermarkOfA(5)],
      lost: false,
    });
    const value = token.encode();
    services.request(
      client,
      requestFrame({ id: 9, opcode: OP_SESSION, flags: FLAG_BEST_EFFORT, value }),
    );
    expect(b.readYourWrites.requiredNodes(tokenState, 'b')).toMatchObject({
      unreachable: [],
      lost: true,
    });
  });

  test('is not held for a round that another thread has confirmed for the same run', () => {
    const { b, rowOfA } = rig();
    const otherThread = new ReplicationProgress(b.progress.buffer);
    otherThread.peers.raiseReachedRound(rowOfA, RUN_A, 5);
    otherThread.peers.raiseReachedRound(rowOfA, RUN_A, 4);
    expect(b.delivery.statusOf(watermarkOfA(5))).toBe('met');
    expect(b.delivery.statusOf(watermarkOfA(6))).toBe('pending');
    b.progress.peers.setRunId(rowOfA, RUN_B);
    otherThread.peers.raiseReachedRound(rowOfA, RUN_A, 7);
    expect(b.delivery.statusOf(watermarkOfA(1, RUN_B))).toBe('pending');
  });

  test('is not held for a local watermark; too many held frames overflow', () => {
    const { b, client, token, tokenState } = rig();
    token.record(b.delivery.issueWatermark());
    expect(b.readYourWrites.hold(client, tokenState, frame(1))).toBe(false);
    token.record(watermarkOfA(5));
    expect(b.readYourWrites.hold(client, tokenState, new Uint8Array(60))).toBe(true);
    expect(b.readYourWrites.hold(client, tokenState, new Uint8Array(60))).toBe(true);
    expect(client.execution.slot).toBe(-1);
  });
});
