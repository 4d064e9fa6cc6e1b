/** Routing by the coordinator while owners are slow, unreachable or restarted. */

import { describe, expect, test } from 'vitest';
import { NO_CLEARS } from '../../../../src/base/databases.js';
import { seededRandom } from '../../../../src/base/random.js';
import {
  decodeWatermarkRequest,
  watermarkResponse,
} from '../../../../src/cluster/replication/watermarkCheck.js';
import { Coordinator } from '../../../../src/cluster/requests/coordinator.js';
import { Delivery } from '../../../../src/cluster/requests/delivery/delivery.js';
import type { PendingWrite } from '../../../../src/cluster/requests/quorum/writeAcks.js';
import { ReplicationProgress } from '../../../../src/cluster/shared/replicationProgress.js';
import { Forwarder } from '../../../../src/cluster/transport/forwarder.js';
import { NO_CREDENTIALS } from '../../../../src/cluster/transport/peerCredentials.js';
import type { Link, PeerLinkDeps } from '../../../../src/cluster/transport/peerLink.js';
import type { Session } from '../../../../src/pipeline/sessions/session.js';
import { TokenState } from '../../../../src/pipeline/sessions/tokenState.js';
import { RequestReader } from '../../../../src/protocol/requestReader.js';
import { type Response, responseMessage } from '../../../../src/protocol/response.js';
import { ResponseReader } from '../../../../src/protocol/responseReader.js';
import { SessionToken } from '../../../../src/protocol/sessionToken.js';
import { STATUS } from '../../../../src/protocol/status.js';
import {
  OP_CHECK_WATERMARK,
  REQUEST_OPCODE_AT,
  RESPONSE_VERSION,
} from '../../../../src/protocol/wire.js';
import { CLIENT } from '../../../../src/security/principal.js';
import { applyChange } from '../../../../src/topology/change.js';
import type { Strategy, Topology } from '../../../../src/topology/topology.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { RecordingSession } from '../../../support/pipelineHarness.js';
import { encodeRequest, FLAG, OP } from '../../../support/wire.js';
import { firstTopology, member } from '../support/clusters.js';
import { skipHandovers } from '../support/skipHandovers.js';

const [RUN, NEXT_RUN] = ['0000000000000001', '0000000000000002'];

/** A link to a fake owner, which has every key unless it has restarted. */
class Owner implements Link {
  up = false;
  readonly failed = false;
  readonly #deps: PeerLinkDeps;

  constructor(deps: PeerLinkDeps) {
    this.#deps = deps;
  }

  start(run = RUN): void {
    this.up = true;
    this.#deps.onUp((bytes) => {
      const frame = Uint8Array.from(bytes);
      const requests = new RequestReader(frame);
      while (requests.next()) {
        const response = this.#responseTo(requests, frame, run);
        this.#deps.timers.soon(() => this.#respond(response));
      }
    }, run);
  }

  #responseTo(request: RequestReader, frame: Uint8Array, run: string): Response {
    const { id, opcode } = request;
    const watermark =
      opcode === OP_CHECK_WATERMARK ? decodeWatermarkRequest(request, frame)?.watermark : undefined;
    if (run !== RUN) return { id, opcode, status: STATUS.NOT_FOUND };
    if (watermark === undefined) {
      return { id, opcode, status: STATUS.OK, flags: RESPONSE_VERSION, version: 1n };
    }
    const now = { id: 'a', run, round: watermark.round, timeMs: 0 };
    return watermarkResponse(id, { generation: 0, ackedRound: watermark.round, current: now });
  }

  #respond(response: Response): void {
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

/** Records the ids of the writes whose responses would wait for acknowledgements. */
class ExpectedWrites {
  readonly ids = new Set<number>();

  expect(_session: Session, { id }: PendingWrite): void {
    this.ids.add(id);
  }

  cancel(_session: Session, id: number): void {
    this.ids.delete(id);
  }

  whenAcknowledged(): boolean {
    return false;
  }
}

const lane = { arenaLanes: [{ clearVersion: () => 0n }] };

/** The dependencies that stand for the local store, for tests that must not read it. */
function withoutStore(timers: ManualTimers) {
  return {
    callLocal: () => expect.fail('unexpected local read'),
    durableAcks: { merge: () => expect.fail('unexpected durable merge') },
    callLocalFrame: () => expect.fail('unexpected local read'),
    whenExecuted: (_: Session, _deadlineMs: number, callback: () => void) => timers.soon(callback),
    mayHaveEvicted: () => false,
    tagJudge: { judge: () => expect.fail('unexpected tagged entry') },
    defaultLevel: () => 'one' as const,
    calls: {
      keysOf: () => expect.fail('unexpected call'),
      isRepeatable: (request: Uint8Array) => request[REQUEST_OPCODE_AT] === OP.GET,
      isBlind: () => false,
      hasOnlyKey: () => false,
      isPlain: () => false,
      whenLoaded: () => {},
    },
    store: {
      highestVersion: 0n,
      clearVersions: NO_CLEARS,
      isRejectingWrites: false,
      durableDatabases: 0,
      observeVersion: () => {},
    },
  };
}

/** Node d, which owns nothing, and a client of d that has written through node a. */
function rig(strategy: Strategy = 'multi-master') {
  const timers = new ManualTimers();
  const progress = ReplicationProgress.create(1);
  const view = new ClusterView();
  view.identify('d');
  skipHandovers(view);
  const members = [...['a', 'b', 'c'].map((id) => member(id)), member('d', { weight: 0 })];
  view.setTopology({ ...firstTopology(members), strategy });
  progress.peers.allocateRow('a');
  const links: Owner[] = [];
  const forwarder = new Forwarder({
    clock: timers,
    timers,
    random: seededRandom(1),
    credentials: NO_CREDENTIALS,
    self: () => 'd',
    makeLink: (deps) => {
      const link = new Owner(deps);
      links.push(link);
      return link;
    },
  });
  const acks = new ExpectedWrites();
  const node = { view, progress, forwarder, clock: timers, timers, lane };
  const coordinator = new Coordinator({
    ...node,
    delivery: new Delivery(node),
    maxWaitingBytes: 1000,
    acks,
    ...withoutStore(timers),
    submit: () => expect.fail('unexpected local execution'),
    deliver: (to, responses) => void to.deliver(responses, 0),
  });
  const client = new RecordingSession(CLIENT);
  client.execution.slot = 1;
  const token = new SessionToken();
  token.record({ id: 'a', run: RUN, round: 5, timeMs: 0 });
  client.tokenState = new TokenState(1, token);
  const keys = Array.from({ length: 50 }, (_, n) => `key ${n}`);
  const key = keys.find((candidate) => view.route(Buffer.from(candidate))[0]?.id === 'a') ?? '';
  const read = (): void => {
    coordinator.request(client, encodeRequest({ op: OP.GET, key }));
    timers.runUntilIdle();
  };
  /** Reroutes a write that was first routed to this node. */
  const rerouteWrite = (): RecordingSession => {
    const writer = new RecordingSession(CLIENT);
    writer.execution.slot = 2;
    acks.expect(writer, { id: 7, key: Buffer.from(key), keyHash: 0, deadlineMs: 0 });
    coordinator.request(writer, encodeRequest({ op: OP.SET, key, value: 'v', id: 7 }));
    timers.runUntilIdle();
    return writer;
  };
  return { timers, owner: links[0] as Owner, client, read, writeAnew: rerouteWrite, acks };
}

const { OK } = STATUS;

test.each(['before', 'while'])('reads from all owners if one restarts %s it is queried', (when) => {
  const { timers, owner, client, read } = rig();
  read();
  owner.drop();
  if (when === 'before') owner.start(NEXT_RUN);
  read();
  if (when === 'while') owner.start(NEXT_RUN);
  timers.runUntilIdle();
  expect(client.responses.map(({ status }) => status)).toEqual([OK, OK]);
});

test('does not read from a replica while the primary with the write is slow', () => {
  const { timers, owner, client, read } = rig('primary-replica');
  read();
  owner.drop();
  read();
  timers.advance(1000);
  timers.runUntilIdle();
  expect(client.responses.map(({ status }) => status)).toEqual([OK]);
  owner.start();
  timers.runUntilIdle();
  expect(client.responses.map(({ status }) => status)).toEqual([OK, OK]);
});

test.each(['multi-master', 'primary-replica'] as const)(
  'responds BUSY when waiting reads exceed the memory budget: %s',
  (strategy) => {
    const { timers, owner, client, read } = rig(strategy);
    read();
    owner.drop();
    for (let n = 0; n < 5; n++) read();
    owner.start();
    timers.runUntilIdle();
    const { BUSY } = STATUS;
    expect(client.responses.map(({ status }) => status)).toEqual([OK, BUSY, BUSY, OK, OK, OK]);
    expect(client.forwardedBytes).toBe(0);
  },
);

test('a write rerouted to a new primary waits for no local acknowledgements', () => {
  const { owner, writeAnew: rerouteWrite, acks } = rig('primary-replica');
  owner.start();
  const { responses } = rerouteWrite();
  expect(responses.map(({ id, status }) => [id, status])).toEqual([[7, OK]]);
  expect(acks.ids.size).toBe(0);
});

describe('a node that cannot reach the master', () => {
  /** Node b, which owns all keys together with a and c, and whose links have failed. */
  const partitioned = () => {
    const timers = new ManualTimers();
    const view = new ClusterView();
    view.identify('b');
    skipHandovers(view);
    view.setTopology(firstTopology(['a', 'b', 'c'].map((id) => member(id, { host: id }))));
    const shared = { clock: timers, timers, credentials: NO_CREDENTIALS, random: seededRandom(1) };
    const links = { start() {}, drop() {}, stop() {} };
    const makeLink = ({ host }: PeerLinkDeps): Link => {
      const failed = host !== 'b';
      return { ...links, up: !failed, failed };
    };
    const executed: number[] = [];
    const acks = new ExpectedWrites();
    const forwarder = new Forwarder({ ...shared, self: () => 'b', makeLink });
    const node = { ...shared, view, progress: ReplicationProgress.create(1), forwarder, lane };
    const coordinator = new Coordinator({
      ...node,
      delivery: new Delivery(node),
      maxWaitingBytes: 1000,
      acks,
      ...withoutStore(timers),
      submit: () => {},
      deliver: (to, responses) => void to.deliver(responses, 0),
    });
    const client = new RecordingSession(CLIENT);
    client.execution.slot = 1;
    const keys = Array.from({ length: 99 }, (_, n) => `key ${n}`);
    const key = keys.find((candidate) => {
      const [first, second] = view.route(Buffer.from(candidate));
      return first?.id === 'a' && second?.id === 'b';
    });
    const send = (request: Parameters<typeof encodeRequest>[0]): void => {
      const rest = coordinator.request(client, encodeRequest({ ...request, key: key ?? '' }));
      if (rest !== undefined) executed.push(request.op);
    };
    return { timers, view, client, executed, send };
  };

  test('runs plain writes, and lets read-modify-writes wait until their deadline', () => {
    const { timers, client, executed, send } = partitioned();
    send({ op: OP.SET, value: 'v' });
    send({ op: OP.INCR });
    send({ op: OP.SET, value: 'v', flags: FLAG.IF_ABSENT });
    timers.advance(4_500);
    expect(client.responses).toEqual([]);
    timers.advance(500);
    const rejected = [STATUS.NO_MASTER, STATUS.NO_MASTER];
    expect(client.responses.map(({ status }) => status)).toEqual(rejected);
    expect(executed).toEqual([OP.SET]);
  });

  test('takes over once the master is demoted, and not when it is only declared down', () => {
    const { view, client, executed, send } = partitioned();
    view.setDown(['a']);
    send({ op: OP.INCR, deadlineMs: 1 });
    expect([client.responses.pop()?.status, executed]).toEqual([STATUS.NO_MASTER, []]);
    view.setTopology(
      applyChange(view.topology as Topology, { kind: 'setDemoted', id: 'a', demoted: true }),
    );
    send({ op: OP.INCR });
    expect([client.responses, executed]).toEqual([[], [OP.INCR]]);
  });
});
