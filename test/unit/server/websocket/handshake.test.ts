import { expect, test } from 'vitest';
import { readHelloResponse } from '../../../../src/client/handshake.js';
import { ClusterView } from '../../../../src/cluster/topology/view.js';
import { PeerAuthenticator } from '../../../../src/cluster/transport/peerCredentials.js';
import { MAX_HANDSHAKE_UNREAD_BYTES } from '../../../../src/pipeline/limits.js';
import { ResponseReader } from '../../../../src/protocol/responseReader.js';
import { OP_PING } from '../../../../src/protocol/wire.js';
import { Authenticator } from '../../../../src/security/authenticator.js';
import { Handshake } from '../../../../src/server/websocket/handshake.js';
import { frameOf, hello } from '../../../e2e/support/rawSocket.js';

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
  const authenticators = [new Authenticator(undefined), new PeerAuthenticator()] as const;
  const handshake = new Handshake(...authenticators, LIMITS, new ClusterView(), '00c0ffee00c0ffee');
  const reader = new ResponseReader();
  reader.reset(handshake.process(frameOf(hello())).responses);
  expect(reader.next()).toBe(true);
  const { node, session, run } = readHelloResponse(reader);
  expect({ node, session, run }).toEqual({ run: '00c0ffee00c0ffee' });
});

test('responses before authentication stop at the unread limit', () => {
  const handshake = new Handshake(
    new Authenticator(undefined),
    new PeerAuthenticator(),
    LIMITS,
    new ClusterView(),
  );
  const pings = Array.from({ length: 20_000 }, (_, id) => ({ id, opcode: OP_PING }));
  const { responses, closeCode } = handshake.process(frameOf(...pings));
  expect(responses.length).toBeGreaterThan(MAX_HANDSHAKE_UNREAD_BYTES);
  expect(responses.length).toBeLessThan(MAX_HANDSHAKE_UNREAD_BYTES + 100);
  expect(closeCode).toBe(0);
});
