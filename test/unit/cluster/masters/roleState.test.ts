import { expect, test } from 'vitest';
import {
  type ConfirmationFacts,
  confirmationWait,
  nextStep,
  type RoleFacts,
  type Step,
  shouldStepDown,
  type Wait,
} from '../../../../src/cluster/masters/roleState.js';
import { WaitReporter } from '../../../../src/cluster/masters/waitReporter.js';
import { ReplicationProgress } from '../../../../src/cluster/shared/replicationProgress.js';
import { applyChange } from '../../../../src/topology/change.js';
import { NORMAL_STATE } from '../../../../src/topology/masters.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { WORKING_LINKS } from '../../../support/workingLinks.js';
import { firstTopology, member } from '../support/clusters.js';

/** The state of node `a` in a cluster of a, b and c. Lists of members are strings of their ids. */
interface Situation extends Partial<RoleFacts> {
  readonly demoted?: string;
  readonly down?: string;
  readonly bypassed?: string;
  readonly isNewView?: boolean;
  readonly skewMs?: number;
}

function factsOf(situation: Situation): RoleFacts {
  const { demoted = '', down = '', bypassed = '', skewMs = 0 } = situation;
  const first = firstTopology([member('a'), member('b'), member('c')], 3);
  const view = new ClusterView();
  view.identify('a', member('a').instanceId);
  view.setTopology(
    [...demoted].reduce(
      (topology, id) => applyChange(topology, { kind: 'setDemoted', id, demoted: true }),
      first,
    ),
  );
  view.setDown([...down]);
  view.setMasterState({ ...NORMAL_STATE, bypassed: [...bypassed] }, 1);
  if (!situation.isNewView) view.confirm();
  const progress = ReplicationProgress.create(1, undefined, 1_000);
  progress.clocks.setSkew(skewMs);
  return {
    view,
    progress,
    isStopping: false,
    mayActAlone: false,
    absentee: undefined,
    actsAlone: false,
    leaseWait: undefined,
    confirmationWait: undefined,
    hasEverCaughtUp: false,
    missedMs: new Map(),
    ...WORKING_LINKS,
    hasRepairedFrom: () => true,
    mayBeMissingWritesFrom: () => false,
    canSucceed: (id) => id !== 'a' && view.isInSync(id),
    hasHandedOverTo: () => true,
    isReachedBy: () => true,
    hasDurableWrites: () => true,
    ...situation,
  };
}

const allBut = (peer: string) => (id: string) => id !== peer;
const waitFor = (waitsFor: Wait['waitsFor'], peer?: string): Wait =>
  peer === undefined ? { waitsFor } : { waitsFor, peer };
const proposes = (phase: Step['phase'], demoted: boolean): Step => ({
  phase,
  wait: waitFor('consensus'),
  proposal: { id: 'a', demoted },
});
const DEMOTION = proposes('steppingDown', true);
const RESTORATION = proposes('awaitingRestoration', false);
const SERVING: Step = { phase: 'serving' };

test.each<[string, Situation, Step]>([
  ['is confirmed', {}, SERVING],
  [
    'has no lease',
    { leaseWait: waitFor('lease', 'b') },
    { phase: 'serving', wait: waitFor('lease', 'b') },
  ],
  [
    'is not confirmed',
    { isNewView: true, confirmationWait: waitFor('writes', 'c') },
    { phase: 'takingOver', wait: waitFor('writes', 'c') },
  ],
  [
    'has bypassed a member',
    { bypassed: 'b' },
    { ...SERVING, proposal: { id: 'b', demoted: true } },
  ],
  ['stops', { isStopping: true }, DEMOTION],
  ['has a wrong clock', { skewMs: 5_000 }, DEMOTION],
  ['has lost writes', { isNewView: true, mayBeMissingWritesFrom: () => true }, DEMOTION],
  ['stops without a successor', { isStopping: true, demoted: 'bc' }, SERVING],
  ['stops while another member is down', { isStopping: true, down: 'b' }, SERVING],
  [
    'stops with undelivered writes',
    { isStopping: true, hasHandedOverTo: allBut('c') },
    { phase: 'steppingDown', wait: waitFor('delivery', 'c') },
  ],
  ['fetches the writes of a former master', { missedMs: new Map([['c', 500]]) }, SERVING],
  ['takes long to fetch them', { missedMs: new Map([['c', 2_000]]) }, DEMOTION],
  [
    'cannot reach a master',
    { demoted: 'a', isBroken: (_, to) => to === 'b' },
    { phase: 'catchingUp', wait: waitFor('link', 'b') },
  ],
  [
    'cannot reach a demoted member',
    {
      demoted: 'ba',
      isBroken: (_, to) => to === 'b',
      reaches: allBut('b'),
      hasRepairedFrom: allBut('b'),
    },
    RESTORATION,
  ],
  [
    'has a link that has just been mended',
    { demoted: 'a', reaches: allBut('c') },
    { phase: 'awaitingRestoration', wait: waitFor('link', 'c') },
  ],
  ['has caught up', { demoted: 'a' }, RESTORATION],
  [
    'lacks only a dead replica',
    { demoted: 'ca', down: 'c', hasRepairedFrom: allBut('c') },
    RESTORATION,
  ],
  [
    'lacks the last master',
    { demoted: 'abc', down: 'c', hasRepairedFrom: allBut('c') },
    { phase: 'catchingUp', wait: waitFor('repair', 'c') },
  ],
  [
    'is demoted with a wrong clock',
    { demoted: 'a', skewMs: 5_000 },
    { phase: 'catchingUp', wait: waitFor('clock') },
  ],
  [
    'has caught up, but is not reached',
    { demoted: 'a', isReachedBy: allBut('b') },
    { phase: 'awaitingRestoration', wait: waitFor('connection', 'b') },
  ],
  [
    'lacks durable writes',
    { demoted: 'a', hasDurableWrites: () => false },
    { phase: 'awaitingRestoration', wait: waitFor('durable') },
  ],
])('the next step of a node that %s', (_, situation, step) => {
  const facts = factsOf(situation);
  expect(nextStep(facts, shouldStepDown(facts) ? 0 : undefined)).toEqual(step);
});

test('a node that steps down gives up the delivery of its writes after 10 s', () => {
  const facts = factsOf({ isStopping: true, hasHandedOverTo: () => false });
  expect(nextStep(facts, 10_000)).toEqual(DEMOTION);
});

test.each<[Partial<ConfirmationFacts>, Wait | undefined]>([
  [{}, undefined],
  [{ isApplied: false }, waitFor('threads')],
  [{ ownDataWait: () => waitFor('repair', 'b') }, waitFor('repair', 'b')],
  [{ hasWritesOf: allBut('c') }, waitFor('writes', 'c')],
  [{ deposed: ['d'], hasWritesOf: allBut('d') }, waitFor('writes', 'd')],
  [{ haveGrantsEnded: allBut('a') }, waitFor('grants', 'a')],
  [{ haveGrantsEnded: allBut('b') }, undefined],
  [{ haveGrantsEnded: (id) => id === 'a' }, waitFor('grants', 'b')],
  [{ haveGrantsEnded: (id) => id === 'a', actsAlone: true }, undefined],
])('a confirmation names the first condition that is not met: %#', (facts, wait) => {
  const { view } = factsOf({});
  const met = { isApplied: true, hasWritesOf: () => true, haveGrantsEnded: () => true };
  const rest = {
    view,
    ageMs: 0,
    deposed: [],
    cannotDeliver: () => false,
    actsAlone: false,
    ownDataWait: () => undefined,
  };
  expect(confirmationWait({ ...met, ...rest, ...facts })).toEqual(wait);
});

test('a wait is reported once it has lasted for 3 s, and so is its end', () => {
  const clock = new ManualTimers();
  const lines: string[] = [];
  const write = (_: object, message: string): void => void lines.push(message);
  const log = { debug: write, info: write, warn: write, error: write };
  const reporter = new WaitReporter({ clock, log });
  const recordAfter = (ms: number, step: Step): void => {
    clock.advance(ms);
    reporter.record(step);
  };
  const step: Step = { phase: 'takingOver', wait: waitFor('writes', 'c') };
  recordAfter(0, step);
  recordAfter(2_900, SERVING);
  recordAfter(0, step);
  recordAfter(2_900, step);
  expect([reporter.issue, lines]).toEqual([undefined, []]);
  recordAfter(100, step);
  recordAfter(9_000, step);
  expect(reporter.issue).toMatch(/^serves no new keys: it has waited 12 s.* for c to/);
  recordAfter(0, SERVING);
  expect(reporter.issue).toBeUndefined();
  expect(lines).toEqual([
    'this node waits for its roles',
    'this node waits no longer for its roles',
  ]);
});
