import { expect, it } from 'vitest';
import { resyncBitOf, resyncRequest } from '../../../../src/cluster/remote/resyncRequest.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { PEER } from '../../../../src/security/principal.js';
import { RecordingSession } from '../../../support/pipelineHarness.js';
import { firstTopology, member } from '../support/clusters.js';
import { LinkedPipelines } from '../support/linkedPipelines.js';

it('a check succeeds only after a resync that follows the latest request', () => {
  const nodes = new LinkedPipelines(firstTopology([member('a')]));
  const { pipeline, progress } = nodes.node('a');
  const session = new RecordingSession(PEER);
  const bit = resyncBitOf('west', 'x');
  const send = (isCheck: boolean): number | undefined => {
    pipeline.submit(session, resyncRequest('west', 'x', isCheck));
    nodes.run();
    return session.responses.at(-1)?.status;
  };
  pipeline.open(session);
  expect([send(true), progress.takeResyncRequests()]).toEqual([STATUS.BUSY, 0]);
  progress.setResynced(bit);
  expect([send(true), send(false), send(true)]).toEqual([STATUS.OK, STATUS.OK, STATUS.BUSY]);
  expect([progress.takeResyncRequests(), send(true)]).toEqual([bit, STATUS.BUSY]);
  progress.setResynced(bit);
  expect(send(true)).toBe(STATUS.OK);
});
