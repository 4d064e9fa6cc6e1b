import { describe, expect, test } from 'vitest';
import { submitChange } from '../../../../src/cluster/metadata/pendingProposals.js';
import { applyChange, type Change } from '../../../../src/topology/change.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { firstTopology, member } from '../support/clusters.js';

const three = firstTopology(['a', 'b', 'c'].map((id) => member(id)));
const weigh = { kind: 'setWeight', id: 'b', weight: 5 } as const;

function rig() {
  const view = new ClusterView();
  view.setTopology(three);
  const timers = new ManualTimers();
  const proposed: Change[] = [];
  const proposals = { view, timers, propose: (change: Change) => proposed.push(change) };
  return { view, timers, proposed, proposals };
}

describe('a pending proposal', () => {
  test('commits when any later topology includes the change', async () => {
    const { view, proposed, proposals } = rig();
    const outcome = submitChange(proposals, weigh);
    view.setTopology(applyChange(three, { kind: 'setDemoted', id: 'a', demoted: true }));
    const next = applyChange(view.topology ?? three, weigh);
    view.setTopology(next);
    expect(await outcome).toEqual({ kind: 'committed', topology: next });
    expect(proposed).toEqual([weigh]);
    // A change that is already applied is not proposed again.
    expect(await submitChange(proposals, weigh)).toMatchObject({ kind: 'committed' });
    expect(proposed.length).toBe(1);
  });

  test('is rejected if the change is or becomes invalid', async () => {
    const { view, proposed, proposals } = rig();
    const unknown = { kind: 'setWeight', id: 'x', weight: 5 } as const;
    expect(await submitChange(proposals, unknown)).toMatchObject({ kind: 'rejected' });
    expect(proposed).toEqual([]);
    const outcome = submitChange(proposals, weigh);
    view.setTopology(applyChange(three, { kind: 'remove', id: 'b' }));
    expect(await outcome).toMatchObject({ kind: 'rejected' });
  });

  test('stays pending if consensus is not reached in time', async () => {
    const { timers, proposals } = rig();
    const outcome = submitChange(proposals, weigh);
    timers.advance(10_000);
    expect(await outcome).toEqual({ kind: 'pending' });
  });
});
