import { expect, test } from 'vitest';
import { readGreeting } from '../../../../src/client/handshake.js';
import { ClusterView } from '../../../../src/cluster/topology/view.js';
import { PeerGate } from '../../../../src/cluster/transport/secret.js';
import { MAX_STRANGE_UNREAD_BYTES } from '../../../../src/pipeline/limits.js';
import { ResponseReader } from '../../../../src/protocol/answerReader.js';
import { OP_PING } from '../../../../src/protocol/wire.js';
import { TokenGate } from '../../../../src/security/token.js';
import { Greeter } from '../../../../src/server/websocket/greeting.js';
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

test('a node that keeps to itself tells its run, for whoever scans it', () => {
  const gates = [new TokenGate(undefined), new PeerGate()] as const;
  const greeter = new Greeter(...gates, LIMITS, new ClusterView(), '00c0ffee00c0ffee');
  const reader = new ResponseReader();
  reader.reset(greeter.greet(frameOf(hello())).responses);
  expect(reader.next()).toBe(true);
  const { node, session, run } = readGreeting(reader);
  expect({ node, session, run }).toEqual({ run: '00c0ffee00c0ffee' });
});

test('a stranger is answered no more than it may leave unread, however much it asks', () => {
  const greeter = new Greeter(new TokenGate(undefined), new PeerGate(), LIMITS, new ClusterView());
  const pings = Array.from({ length: 20_000 }, (_, id) => ({ id, opcode: OP_PING }));
  const { responses, closeCode } = greeter.greet(frameOf(...pings));
  expect(responses.length).toBeGreaterThan(MAX_STRANGE_UNREAD_BYTES);
  expect(responses.length).toBeLessThan(MAX_STRANGE_UNREAD_BYTES + 100);
  expect(closeCode).toBe(0);
});
