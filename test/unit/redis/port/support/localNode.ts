/** A Redis connection in this process, on a single node's pipeline that can fail requests. */

import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { expect, onTestFinished } from 'vitest';
import { MIB } from '../../../../../src/base/sizes.js';
import { LOCAL_ROUTER } from '../../../../../src/pipeline/router.js';
import type { Limits } from '../../../../../src/pipeline/sessions/limits.js';
import { COUNTER, increment } from '../../../../../src/pipeline/sharedState.js';
import { DIRECT } from '../../../../../src/pipeline/stage.js';
import { RequestReader } from '../../../../../src/protocol/requestReader.js';
import { responseMessage } from '../../../../../src/protocol/response.js';
import { STATUS } from '../../../../../src/protocol/status.js';
import { attemptDepsOf } from '../../../../../src/redis/calls/attempt.js';
import type { Engine } from '../../../../../src/redis/engine/engine.js';
import { PORT_COMMANDS } from '../../../../../src/redis/port/portCommands.js';
import { ReadBatch } from '../../../../../src/redis/port/readBatch.js';
import { CommandSeries } from '../../../../../src/redis/port/recordedCommand.js';
import { RespConnection } from '../../../../../src/redis/port/respConnection.js';
import { Refusal } from '../../../../../src/security/accessControl.js';
import { CLIENT, type Principal } from '../../../../../src/security/principal.js';
import type { ProtocolHost } from '../../../../../src/server/ports/protocolServer.js';
import { PipelineHarness } from '../../../../support/pipelineHarness.js';
import { RespClient } from '../../../../support/respClient.js';

export interface Options {
  readonly principal?: Principal;
  readonly needsLogin?: boolean;
  readonly hasPeers?: boolean;
  readonly limits?: Partial<Limits>;
  readonly onConnection?: (connection: RespConnection) => void;
}

export function engineOf({ pipeline }: PipelineHarness): Engine {
  return attemptDepsOf(pipeline.engineOptions).engine;
}

/** Makes every command on keys a CALL. */
export function withoutDirectAccess(node: PipelineHarness): PipelineHarness {
  node.pipeline.use(() => ({ directAccess: () => DIRECT.none }));
  return node;
}

const statusNamed = (key: Uint8Array): number | undefined =>
  (STATUS as Record<string, number>)[Buffer.from(key).toString()];

/** With peers, a request for a key that is the name of a status gets that status. */
export function newNode(harness = new PipelineHarness(1, MIB, 1024)): PipelineHarness {
  const { pipeline, timers } = harness;
  const submit = pipeline.submit.bind(pipeline);
  pipeline.submit = (session, frame, isRateCounted) => {
    for (const reader = new RequestReader(frame); reader.next(); ) {
      const { id, opcode, at, end, keyAt, valueAt } = reader;
      const status = statusNamed(frame.subarray(keyAt, valueAt));
      if (status === undefined) submit(session, frame.subarray(at, end), isRateCounted);
      else session.send(responseMessage({ id, opcode, status }));
    }
  };
  pipeline.router = {
    ...LOCAL_ROUTER,
    directAccessTo: (_, key) => (statusNamed(key) === undefined ? DIRECT.all : DIRECT.none),
  };
  const ticks = setInterval(() => {
    timers.runUntilIdle();
    timers.advance(1);
  }, 1);
  onTestFinished(() => {
    clearInterval(ticks);
    harness.waits.queues.stop();
    expect(harness.failures).toEqual([]);
  });
  return harness;
}

/** Resolves to a function that pipelines commands, and resolves to their replies as text. */
export async function connect(node: PipelineHarness, options: Options = {}) {
  const { principal = CLIENT, hasPeers = true } = options;
  const { pipeline, timers, counters, view, lane } = node;
  const sizes = { maxFrameBytes: MIB, maxPipelinedBytes: MIB, maxBackpressureBytes: MIB };
  const limits = { ...sizes, maxValueBytes: 1024, ...options.limits } as Limits;
  const fail = (thrown: unknown) => node.failures.push(thrown);
  const services = { pipeline, timers, clock: timers, counters, view, lane, limits, fail };
  const thread = {
    ...services,
    count: (name: keyof typeof COUNTER) => increment(counters, COUNTER[name]),
    waits: node.waits,
    guard: node.waits.deps.guard,
  } as unknown as ProtocolHost;
  const commandSeries = new CommandSeries(node.recorder, PORT_COMMANDS);
  const attemptDeps = attemptDepsOf(node.pipeline.engineOptions);
  const host = {
    thread,
    mailbox: { lanes: 0, listen() {}, send() {} },
    kind: 'port' as const,
    hasPeers,
    attemptDeps,
    commandSeries,
    reads: ReadBatch.of(engineOf(node), thread),
    scripts: attemptDeps.scripts,
  };
  const currentLogin = () => principal;
  const login = () => (options.needsLogin ? new Refusal('authentication') : principal);
  let connection: RespConnection | undefined;
  const server = createServer((socket) => {
    socket.on('error', () => {});
    connection = new RespConnection(host, { socket, label: '', login, currentLogin }, 1);
    options.onConnection?.(connection);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const client = await RespClient.connect((server.address() as AddressInfo).port);
  onTestFinished(async () => {
    await client.close();
    server.close();
  });
  return async (...commands: string[]): Promise<string[]> => {
    const frames = await client.pipeline(commands.map((text) => text.split(' ')));
    expect(connection?.collectedBytes).toBe(0);
    return frames.map(({ raw }) => raw.replaceAll('\r\n', ' ').trim());
  };
}
