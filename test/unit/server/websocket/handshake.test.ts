import { expect, test } from 'vitest';
import { readHelloResponse } from '../../../../src/client/connection/handshake.js';
import { PeerAuthenticator } from '../../../../src/cluster/transport/peerCredentials.js';
import { MAX_HANDSHAKE_UNREAD_BYTES } from '../../../../src/pipeline/sessions/limits.js';
import { ResponseReader } from '../../../../src/protocol/responseReader.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { OP_GET, OP_IDENTIFY, OP_PING } from '../../../../src/protocol/wire.js';
import { Handshake } from '../../../../src/server/websocket/handshake.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { frameOf, hello } from '../../../e2e/support/rawSocket.js';
import { accessWithToken, localCaller } from '../../../support/accessHarness.js';
import { firstTopology, member } from '../../cluster/support/clusters.js';

const LIMITS = {
  maxValueBytes: 1024,
  maxFrameBytes: 2048,
  maxPipelinedBytes: 4096,
  maxBackpressureBytes: 4096,
  frameTimeoutMs: 1000,
  maxConnections: 1,
  maxSockets: 10,
};

test('a standalone node includes its run id in HELLO, for use by SCAN', () => {
  const authenticators = [undefined, new PeerAuthenticator()] as const;
  const handshake = new Handshake(...authenticators, LIMITS, new ClusterView(), '00c0ffee00c0ffee');
  const reader = new ResponseReader();
  reader.reset(handshake.process(frameOf(hello()), '').responses);
  expect(reader.next()).toBe(true);
  const { node, session, run } = readHelloResponse(reader);
  expect({ node, session, run }).toEqual({ run: '00c0ffee00c0ffee' });
});

test('IDENTIFY needs no token, reveals only the identity, and does not authenticate', () => {
  const view = new ClusterView();
  const topology = firstTopology([member('a')], 1);
  view.identify('a', '00c0ffee00c0ffee');
  view.setTopology(topology);
  const handshake = new Handshake(accessWithToken('secret'), new PeerAuthenticator(), LIMITS, view);
  const identify = { id: 1, opcode: OP_IDENTIFY };
  const key = Buffer.from('k');
  const frame = frameOf(identify, { ...identify, key }, { id: 2, opcode: OP_GET, key });
  const { responses, accepted, closeCode } = handshake.process(frame, localCaller());
  expect({ accepted, closeCode }).toEqual({ closeCode: 0 });
  const reader = new ResponseReader();
  reader.reset(responses);
  reader.next();
  const cluster = { id: topology.cluster, number: topology.version, name: topology.name };
  expect(JSON.parse(Buffer.from(reader.body()).toString())).toEqual({ node: 'a', cluster });
  const statuses: number[] = [];
  while (reader.next()) statuses.push(reader.status);
  expect(statuses).toEqual([STATUS.BAD_REQUEST, STATUS.UNAUTHENTICATED]);
});

test('responses before authentication stop at the unread limit', () => {
  const handshake = new Handshake(undefined, new PeerAuthenticator(), LIMITS, new ClusterView());
  const pings = Array.from({ length: 20_000 }, (_, id) => ({ id, opcode: OP_PING }));
  const { responses, closeCode } = handshake.process(frameOf(...pings), '');
  expect(responses.length).toBeGreaterThan(MAX_HANDSHAKE_UNREAD_BYTES);
  expect(responses.length).toBeLessThan(MAX_HANDSHAKE_UNREAD_BYTES + 100);
  expect(closeCode).toBe(0);
});
