import { describe, expect, test } from 'vitest';
import { encodeFence } from '../../../../src/cluster/replication/epochFence.js';
import { checkFence } from '../../../../src/cluster/requests/fenceCheck.js';
import { ReplicationProgress } from '../../../../src/cluster/shared/replicationProgress.js';
import { Session } from '../../../../src/pipeline/sessions/session.js';
import { ResponseReader } from '../../../../src/protocol/responseReader.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { PEER } from '../../../../src/security/principal.js';
import type { Strategy, Topology } from '../../../../src/topology/topology.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { firstTopology, member } from '../support/clusters.js';

const ID = 7;
const WRITES = Uint8Array.of(1, 2, 3);

function topologyOf(strategy: Strategy): Topology {
  return { ...firstTopology([member('a'), member('b')], 2), version: 5, epoch: 3, strategy };
}

class Peer extends Session {
  override deliver(): boolean {
    return false;
  }
  override overflow(): void {}
}

/** Checks fenced writes from `a`. Returns the response statuses and the bytes left to execute. */
function outcomeOf(
  fence: number,
  strategy: Strategy | undefined,
  progress = ReplicationProgress.create(1),
): [number[], number | undefined] {
  const view = new ClusterView();
  view.identify('b');
  if (strategy !== undefined) view.setTopology(topologyOf(strategy));
  const statuses: number[] = [];
  const reader = new ResponseReader();
  const deliver = (_: Session, responses: Uint8Array): void => {
    reader.reset(responses);
    while (reader.next()) {
      expect(reader.id).toBe(ID);
      statuses.push(reader.status);
    }
  };
  const frame = Buffer.concat([encodeFence(ID, 'a', fence), WRITES]);
  return [statuses, checkFence({ view, progress, deliver }, new Peer(PEER), frame)?.length];
}

describe('checkFence', () => {
  test('multi-master: reports a later epoch but accepts the writes', () => {
    for (const version of [3, 5, 6]) expect(outcomeOf(version, 'multi-master')).toEqual([[], 3]);
    expect(outcomeOf(2, 'multi-master')).toEqual([[STATUS.VERSION_MISMATCH], 3]);
  });

  test('multi-master: flags writes from before an ownership change as late', () => {
    const progress = ReplicationProgress.create(1);
    outcomeOf(3, 'multi-master', progress);
    expect(progress.wakeups.takeLateWrites()).toBe(false);
    outcomeOf(2, 'multi-master', progress);
    expect([progress.wakeups.takeLateWrites(), progress.wakeups.takeLateWrites()]).toEqual([
      true,
      false,
    ]);
  });

  test('with primaries: applies the writes of a lower epoch, but does not confirm them', () => {
    for (const epoch of [3, 4]) expect(outcomeOf(epoch, 'chain')).toEqual([[STATUS.OK], 3]);
    expect(outcomeOf(2, 'chain')).toEqual([[STATUS.UNAVAILABLE], 3]);
  });

  test('rejects everything while the topology is unknown', () => {
    expect(outcomeOf(5, undefined)).toEqual([[STATUS.UNAVAILABLE], undefined]);
  });
});
