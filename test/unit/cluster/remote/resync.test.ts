import { expect, it } from 'vitest';
import { ALL_DATABASES, NO_CLEARS } from '../../../../src/base/databases.js';
import { systemRandom } from '../../../../src/base/random.js';
import { TokenBucket } from '../../../../src/base/tokenBucket.js';
import { Resync, type ResyncDeps } from '../../../../src/cluster/remote/resync.js';
import { ReplicationProgress } from '../../../../src/cluster/shared/replicationProgress.js';
import type { ResponseCallback } from '../../../../src/pipeline/sessions/localClient.js';
import { RequestReader } from '../../../../src/protocol/requestReader.js';
import { responseMessage } from '../../../../src/protocol/response.js';
import { ResponseReader } from '../../../../src/protocol/responseReader.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { OP_SCAN, RESPONSE_CURSOR } from '../../../../src/protocol/wire.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { firstTopology, member } from '../support/clusters.js';

const MINUTE_MS = 60_000;
const ignore = (): void => {};

/** The response of a node without keys. */
function responseTo(frame: Uint8Array): ResponseReader {
  const request = new RequestReader(frame);
  request.next();
  const { id, opcode } = request;
  const lastPage = { status: STATUS.OK, flags: RESPONSE_CURSOR, cursor: 0n };
  const fields = opcode === OP_SCAN ? lastPage : { status: STATUS.NOT_FOUND };
  const reader = new ResponseReader();
  reader.reset(responseMessage({ id, opcode, ...fields }));
  reader.next();
  return reader;
}

it('pauses for an hour between periodic resyncs that take more than an hour', async () => {
  const timers = new ManualTimers();
  const remote = member('x');
  const request = (_: unknown, frame: Uint8Array, _ms: number, callback: ResponseCallback) =>
    timers.after(45 * MINUTE_MS, () => callback(responseTo(frame)));
  const resync = new Resync({
    doubts: {
      record: { scans: [], loggedUntilMs: 0, wroteUntilMs: 0 },
      noteWrites: ignore,
      resolve: () => expect.fail('no key is in doubt'),
    },
    name: 'west',
    clock: timers,
    timers,
    random: systemRandom,
    log: { debug: ignore, info: ignore, warn: ignore, error: ignore },
    view: new ClusterView(),
    progress: ReplicationProgress.create(1, undefined, 500),
    store: { clearVersions: NO_CLEARS, isRejectingWrites: false, hasEvicted: false },
    maxValueBytes: 1024,
    sendLocal: ignore,
    sendLocalBatch: ignore,
    forwarder: { request, setPeers: ignore } as unknown as ResyncDeps['forwarder'],
    bandwidth: new TokenBucket(timers, { perSecond: 1e9, burstSeconds: 1 }),
    lastContact: { advance: ignore, isSeparated: () => false },
    databases: () => ALL_DATABASES,
    connected: () => remote,
    doubtAbout: () => undefined,
    onForgotten: ignore,
  });
  resync.setMembers(['x']);
  const topology = firstTopology([remote]);
  let idleMinutes = 0;
  for (let minute = 0; minute < 24 * 60 && resync.stats.runs < 2; minute++) {
    timers.advance(MINUTE_MS);
    resync.tick(timers.monotonicMs(), topology);
    await new Promise(setImmediate);
    if (resync.stats.runs === 1 && !resync.isPending) idleMinutes++;
  }
  expect(resync.stats.runs).toBe(2);
  expect(idleMinutes).toBeGreaterThanOrEqual(60);
});
