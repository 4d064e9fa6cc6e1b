import { expect, test } from 'vitest';
import type { SendBatch } from '../../../../src/cluster/repair/batches.js';
import { ReadNotifier } from '../../../../src/cluster/repair/readNotifier.js';
import { ReplicationProgress } from '../../../../src/cluster/shared/replicationProgress.js';
import { ResponseReader } from '../../../../src/protocol/responseReader.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { MIB, Rig } from '../../../support/rig.js';
import { viewOf } from '../support/pair.js';

function senderTo(rig: Rig, timers: ManualTimers): SendBatch {
  rig.permissions = rig.arena.constant('PERMISSIONS_PEER');
  return (batch) =>
    timers.soon(() => {
      const reader = new ResponseReader();
      for (const { bytes } of rig.send(batch.frame))
        for (reader.reset(bytes); reader.next(); ) batch.onResponse(reader.id, reader);
      batch.done(true);
    });
}

test.each([
  { lease: 'a lease', endMs: Number.POSITIVE_INFINITY, copy: 'v' },
  { lease: 'no lease, whose value may have been replaced,', endMs: 0, copy: undefined },
])('a node with $lease gives a peer $copy for a hot key', ({ endMs, copy }) => {
  const timers = new ManualTimers();
  const [node, peer] = [new Rig({ feedBytes: MIB }), new Rig()];
  const progress = ReplicationProgress.create(1);
  progress.replicaState.setLeaseEnd(endMs);
  node.store.publish(true, 'peers');
  node.set('hot', 'v');
  for (let n = 0; n < 300; n++) node.get('hot');
  const notifier = new ReadNotifier({
    clock: timers,
    timers,
    view: viewOf('a', ['a', 'b'], 2),
    progress,
    sendLocalBatch: senderTo(node, timers),
    isConnected: () => true,
    senderTo: () => senderTo(peer, timers),
  });
  notifier.tick(timers.monotonicMs(), node.arena.openNoticeBuffers());
  timers.runUntilIdle();
  expect([notifier.stats.sent > 0, peer.get('hot')]).toEqual([true, copy]);
});
