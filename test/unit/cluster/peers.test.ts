/** What a node has under way to its peers, while those change or refuse something. */
import { describe, expect, test } from 'vitest';
import { seededRandom } from '../../../src/base/random.js';
import { dealtByClock } from '../../../src/cluster/coordinator/clockHandler.js';
import { Peers } from '../../../src/cluster/peers.js';
import {
  bytesOfNumber,
  decodeDigestRequest,
  encodeDigestResponse,
} from '../../../src/cluster/repair/digestMessage.js';
import { Reach } from '../../../src/cluster/replication/reach.js';
import type { Configuration } from '../../../src/cluster/topology/configuration.js';
import { ClusterView } from '../../../src/cluster/topology/view.js';
import { Forwarder } from '../../../src/cluster/transport/forwarder.js';
import type { Link, PeerLinkDeps } from '../../../src/cluster/transport/peerLink.js';
import { NO_PASS } from '../../../src/cluster/transport/secret.js';
import type { Party } from '../../../src/pipeline/session.js';
import { responseMessage } from '../../../src/protocol/answer.js';
import { ResponseReader } from '../../../src/protocol/answerReader.js';
import { RequestReader } from '../../../src/protocol/requestReader.js';
import { STATUS } from '../../../src/protocol/status.js';
import { HandTimers } from '../../support/handTimers.js';
import { NotingParty } from '../../support/loop.js';
import { MIB, Rig } from '../../support/rig.js';
import { founding, member } from './support/clusters.js';

const QUIET = { trace() {}, debug() {}, info() {}, warn() {}, error() {}, fatal() {} };

const MAX_SKEW_MS = 500;

/** What a node answers to a frame of changes whose clock is `behindMs` behind that of who asks. */
function responsesOf(frame: Uint8Array, timers: HandTimers, behindMs: number): Uint8Array[] {
  const responses: Uint8Array[] = [];
  const nowMs = (): number => timers.nowMs() - behindMs;
  const clock = { nowMs, monotonicMs: nowMs };
  const reach = Reach.create(1, undefined, MAX_SKEW_MS);
  const deliver = (_: Party, response: Uint8Array): void => void responses.push(response);
  const party = Object.assign(new NotingParty(0), { isPeer: true });
  const reader = new RequestReader(frame);
  while (reader.next()) {
    if (dealtByClock({ clock, reach, deliver }, party, reader, frame)) continue;
    responses.push(responseMessage({ id: reader.id, opcode: reader.opcode, status: STATUS.OK }));
  }
  return responses;
}

/** Node a with its peer b, whose link is up; it answers nothing unless its clock is told. */
function open(behindMs?: number) {
  const timers = new HandTimers();
  const rig = new Rig({ feedBytes: MIB });
  const reach = Reach.create(1, undefined, MAX_SKEW_MS);
  const view = new ClusterView();
  view.identify('a');
  let drop = (): void => {};
  const makeLink = (deps: PeerLinkDeps): Link => {
    const link = { up: false, failed: false, drop() {}, stop() {} };
    const start = (): void => {
      link.up = true;
      drop = () => {
        link.up = false;
        deps.onDown();
      };
      deps.onUp((frame) => {
        if (behindMs === undefined) return;
        const reader = new ResponseReader();
        for (const response of responsesOf(frame, timers, behindMs)) {
          reader.reset(response);
          deps.onResponses(reader);
        }
      }, undefined);
    };
    return Object.assign(link, { start });
  };
  const shared = { clock: timers, timers, random: seededRandom(1), pass: NO_PASS };
  /** Which memory the links of questions expect. */
  const boots: (() => string | undefined)[] = [];
  const forwarder = new Forwarder({
    ...shared,
    self: () => 'a',
    makeLink: ({ expected }) => {
      boots.push(() => expected()?.boot);
      return { up: false, failed: false, start() {}, drop() {}, stop() {} };
    },
  });
  const peers = new Peers({
    ...shared,
    store: rig.store,
    view,
    reach,
    log: QUIET,
    known: () => 1,
    forwarder: () => forwarder,
    askOwn: () => {},
    makeLink,
  });
  const expected = (): (string | undefined)[] => boots.map((boot) => boot());
  /** Changes something, and lets time pass. */
  const write = (key: string, spanMs: number): void => {
    rig.nowMs = timers.nowMs();
    rig.set(key, 'v');
    timers.pass(spanMs);
  };
  return { timers, view, peers, reach, expected, write, drop: () => drop() };
}

test('a peer that is back with another memory is asked as the one it is now', () => {
  const { timers, view, peers, expected } = open();
  const [before, now] = ['1'.repeat(16), '2'.repeat(16)];
  view.learn(founding([member('a'), member('b', { boot: before })]));
  timers.pass(3_000);
  expect(expected()).toEqual([before]);
  view.learn({ ...founding([member('a'), member('b', { boot: now })]), number: 2 });
  timers.pass(3_000);
  expect(expected()).toEqual([now]);
  peers.stop();
});

test('who lives and can not be connected to says over gossip whether it is behind', () => {
  const { timers, view, peers, reach, drop } = open();
  view.learn(founding([member('a'), member('b')]));
  let isBehind = true;
  peers.repairs.serve({
    serve: () => {},
    request: (_id, _topic, body, _timeoutMs, settle) => {
      if (decodeDigestRequest(body)?.kind !== 'doubts') return;
      settle(encodeDigestResponse('yes', bytesOfNumber(isBehind ? 1n : 0n)));
    },
  });
  timers.pass(2_000);
  expect(reach.isPeerBehind('b')).toBe(false);
  drop();
  timers.pass(2_000);
  expect(reach.isPeerBehind('b')).toBe(true);
  isBehind = false;
  timers.pass(2_000);
  expect(reach.isPeerBehind('b')).toBe(false);
  peers.stop();
});

test('peers are asked to compare themselves when changes have come that they may lack', () => {
  const { timers, view, peers, reach } = open();
  view.learn(founding([member('a'), member('b')]));
  const asked: string[] = [];
  peers.repairs.serve({
    serve: () => {},
    request: (id, _topic, body) => {
      if (decodeDigestRequest(body)?.kind === 'again') asked.push(id);
    },
  });
  timers.pass(100);
  expect(asked).toEqual([]);
  reach.noteLate();
  timers.pass(100);
  expect(asked).toEqual(['b']);
  peers.stop();
});

/** Here the fence in front of a frame is answered like all that is behind it. */
const LED: Configuration = {
  ...founding([member('a'), member('b')]),
  strategy: 'primary-replica',
};

describe('while a peer takes nothing yet of what is new, and there is always something new', () => {
  test('it gets all that is older', () => {
    const { view, peers, write } = open(MAX_SKEW_MS + 100);
    view.learn(LED);
    for (let n = 0; n < 100; n++) {
      write(`key ${n}`, 50);
      expect(peers.lags()[0]?.ageMs).toBeLessThan(1_500);
    }
    peers.stop();
  });

  test('it has at some time what a successor waits for', () => {
    const { view, peers, write } = open(MAX_SKEW_MS + 100);
    view.learn(LED);
    write('before', 50);
    let looks = 0;
    for (; looks < 100 && !peers.leadership.hasDelivered('b', 1); looks++)
      write(`key ${looks}`, 50);
    expect(looks).toBeGreaterThan(2);
    expect(looks).toBeLessThan(60);
    peers.stop();
  });
});
