/** Reads in a session through a node that owns nothing, while owners are slow or started anew. */
import { describe, expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { PartySession } from '../../../../src/cluster/coordinator/session.js';
import { Switchboard } from '../../../../src/cluster/coordinator/switchboard.js';
import { Reach } from '../../../../src/cluster/replication/reach.js';
import { readQuestion, witnessResponse } from '../../../../src/cluster/replication/witness.js';
import type { Strategy } from '../../../../src/cluster/topology/configuration.js';
import { ClusterView } from '../../../../src/cluster/topology/view.js';
import { Forwarder } from '../../../../src/cluster/transport/forwarder.js';
import type { Link, PeerLinkDeps } from '../../../../src/cluster/transport/peerLink.js';
import { NO_PASS } from '../../../../src/cluster/transport/secret.js';
import { type Response, responseMessage } from '../../../../src/protocol/answer.js';
import { ResponseReader } from '../../../../src/protocol/answerReader.js';
import { RequestReader } from '../../../../src/protocol/requestReader.js';
import { SessionToken } from '../../../../src/protocol/sessionToken.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { OP_WITNESS, RESPONSE_VERSION } from '../../../../src/protocol/wire.js';
import { HandTimers } from '../../../support/handTimers.js';
import { NotingParty } from '../../../support/loop.js';
import { encodeRequest, FLAG, OP } from '../../../support/wire.js';
import { founding, member } from '../support/clusters.js';

const [RUN, NEXT_RUN] = ['0000000000000001', '0000000000000002'];

/** An owner of all keys as another node meets it: it has them unless it was started anew. */
class Owner implements Link {
  up = false;
  readonly failed = false;
  readonly #deps: PeerLinkDeps;

  constructor(deps: PeerLinkDeps) {
    this.#deps = deps;
  }

  start(run = RUN): void {
    this.up = true;
    this.#deps.onUp((frame) => {
      const requests = new RequestReader(frame);
      while (requests.next()) {
        const response = this.#responseTo(requests, frame, run);
        this.#deps.timers.soon(() => this.#response(response));
      }
    }, run);
  }

  #responseTo(request: RequestReader, frame: Uint8Array, run: string): Response {
    const { id, opcode } = request;
    const mark = opcode === OP_WITNESS ? readQuestion(request, frame)?.mark : undefined;
    if (run !== RUN) return { id, opcode, status: STATUS.NOT_FOUND };
    if (mark === undefined) {
      return { id, opcode, status: STATUS.OK, flags: RESPONSE_VERSION, version: 1n };
    }
    const now = { id: 'a', run, turn: mark.turn };
    return witnessResponse(id, { generation: 0, attained: mark.turn, now });
  }

  #response(response: Response): void {
    const reader = new ResponseReader();
    reader.reset(responseMessage(response));
    this.#deps.onResponses(reader);
  }

  drop(): void {
    this.up = false;
    this.#deps.onDown();
  }

  stop(): void {}
}

/** Node d, which owns nothing, and a client of its that has written at `a`. */
function rig(strategy: Strategy = 'multi-master') {
  const timers = new HandTimers();
  const reach = Reach.create(1);
  const view = new ClusterView();
  view.identify('d');
  const members = [...['a', 'b', 'c'].map((id) => member(id)), member('d', { weight: 0 })];
  view.learn({ ...founding(members), strategy });
  reach.open('a');
  const links: Owner[] = [];
  const forwarder = new Forwarder({
    clock: timers,
    timers,
    random: seededRandom(1),
    pass: NO_PASS,
    self: () => 'd',
    makeLink: (deps) => {
      const link = new Owner(deps);
      links.push(link);
      return link;
    },
  });
  const board = new Switchboard({
    view,
    reach,
    forwarder,
    clock: timers,
    timers,
    maxWaitingBytes: 1000,
    grants: 0,
    join: () => {},
    submit: () => expect.fail('it owns nothing'),
    deliver: (to, responses) => void to.deliver(responses, 0),
  });
  const client = new NotingParty(0);
  client.slot = 1;
  const token = new SessionToken();
  token.note({ id: 'a', run: RUN, turn: 5 });
  client.session = new PartySession(1, token);
  const keys = Array.from({ length: 50 }, (_, n) => `key ${n}`);
  const key = keys.find((one) => view.route(Buffer.from(one))[0]?.id === 'a') ?? '';
  const read = (): void => {
    board.admit(client, encodeRequest({ op: OP.GET, key }));
    timers.settle();
  };
  /** Admits a change that was to be carried out here, when it was admitted first. */
  const writeAnew = (): NotingParty => {
    const writer = new NotingParty(0);
    writer.slot = 2;
    const claim = {
      owners: () => [],
      level: 'quorum',
      untilMs: 0,
      generations: new Map(),
    } as const;
    writer.claim(7, claim);
    board.admit(writer, encodeRequest({ op: OP.SET, key, value: 'v', id: 7 }));
    timers.settle();
    return writer;
  };
  return { timers, owner: links[0] as Owner, client, read, writeAnew };
}

const { OK } = STATUS;

test.each(['before', 'while'])('all owners are asked when one is new %s it is asked', (when) => {
  const { timers, owner, client, read } = rig();
  read();
  owner.drop();
  if (when === 'before') owner.start(NEXT_RUN);
  read();
  if (when === 'while') owner.start(NEXT_RUN);
  timers.settle();
  expect(client.responses.map(({ status }) => status)).toEqual([OK, OK]);
});

test('no replica is asked while the primary that has the write is slow', () => {
  const { timers, owner, client, read } = rig('primary-replica');
  read();
  owner.drop();
  read();
  timers.pass(1000);
  timers.settle();
  expect(client.responses.map(({ status }) => status)).toEqual([OK]);
  owner.start();
  timers.settle();
  expect(client.responses.map(({ status }) => status)).toEqual([OK, OK]);
});

test.each(['multi-master', 'primary-replica'] as const)('few reads wait for others: %s', (how) => {
  const { timers, owner, client, read } = rig(how);
  read();
  owner.drop();
  for (let n = 0; n < 5; n++) read();
  owner.start();
  timers.settle();
  const { BUSY } = STATUS;
  expect(client.responses.map(({ status }) => status)).toEqual([OK, BUSY, BUSY, OK, OK, OK]);
  expect(client.relayedBytes).toBe(0);
});

test('a change that another node leads by now waits for nobody here', () => {
  const { owner, writeAnew } = rig('primary-replica');
  owner.start();
  const { responses, claims } = writeAnew();
  expect(responses.map(({ id, status }) => [id, status])).toEqual([[7, OK]]);
  expect(claims?.size).toBe(0);
});

describe('a node that can not reach the first owner of a counter', () => {
  /** Node b, which owns all keys beside a and c, and whose link to a has failed. */
  const cutOff = () => {
    const timers = new HandTimers();
    const view = new ClusterView();
    view.identify('b');
    view.learn(founding(['a', 'b', 'c'].map((id) => member(id, { host: id }))));
    const shared = { clock: timers, timers, pass: NO_PASS, random: seededRandom(1) };
    const links = { start() {}, drop() {}, stop() {} };
    const makeLink = ({ host }: PeerLinkDeps): Link => {
      const failed = host === 'a';
      return { ...links, up: !failed, failed };
    };
    const executed: number[] = [];
    const board = new Switchboard({
      ...shared,
      view,
      reach: Reach.create(1),
      forwarder: new Forwarder({ ...shared, self: () => 'b', makeLink }),
      maxWaitingBytes: 1000,
      grants: 0,
      join: () => {},
      submit: () => {},
      deliver: (to, responses) => void to.deliver(responses, 0),
    });
    const client = new NotingParty(0);
    client.slot = 1;
    const keys = Array.from({ length: 99 }, (_, n) => `key ${n}`);
    const key = keys.find((one) => {
      const [first, second] = view.route(Buffer.from(one));
      return first?.id === 'a' && second?.id === 'b';
    });
    const ask = (request: Parameters<typeof encodeRequest>[0]): void => {
      const rest = board.admit(client, encodeRequest({ ...request, key: key ?? '' }));
      if (rest !== undefined) executed.push(request.op);
    };
    return { view, client, executed, ask };
  };

  test('does not count in its place while it lives, and changes all else', () => {
    const { client, executed, ask } = cutOff();
    ask({ op: OP.INCR });
    ask({ op: OP.SET, value: 'v', flags: FLAG.IF_ABSENT });
    ask({ op: OP.SET, value: 'v' });
    const refused = [STATUS.UNAVAILABLE, STATUS.UNAVAILABLE];
    expect(client.responses.map(({ status }) => status)).toEqual(refused);
    expect(executed).toEqual([OP.SET]);
  });

  test('counts once that is held dead', () => {
    const { view, client, executed, ask } = cutOff();
    view.setAway(['a']);
    ask({ op: OP.INCR });
    expect([client.responses, executed]).toEqual([[], [OP.INCR]]);
  });
});
