import { describe, expect, test } from 'vitest';
import { Claims, type Detour } from '../../../../src/cluster/coordinator/claims.js';
import { Reach } from '../../../../src/cluster/replication/reach.js';
import type { Configuration } from '../../../../src/cluster/topology/configuration.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { HandTimers } from '../../../support/handTimers.js';
import { NotingParty } from '../../../support/loop.js';
import { Rig } from '../../../support/rig.js';
import { encodeFrame, OP } from '../../../support/wire.js';
import { founding, member } from '../support/clusters.js';

const DEADLINE_MS = 1_000;

function configurationOf(...ids: string[]): Configuration {
  return founding(ids.map((id) => member(id)));
}

/** What a node answers to some requests, as one message. */
function responsesTo(...requests: Parameters<typeof encodeFrame>[0]): Uint8Array {
  return new Rig().send(encodeFrame(requests))[0]?.bytes ?? new Uint8Array(0);
}

/** The claims of node `a`, which tells a party of one SET that `b` and `c` may be told of. */
function open() {
  const timers = new HandTimers();
  const reach = Reach.create(1);
  const [b, c] = [reach.open('b') ?? -1, reach.open('c') ?? -1];
  const view = { self: 'a', configuration: configurationOf('a', 'b', 'c') };
  const party = new NotingParty(0);
  party.slot = 0;
  const claims = new Claims({
    reach,
    view,
    sources: [0],
    heads: () => [100],
    clock: timers,
    timers,
    maxWithheldBytes: 1_000,
    deliver: (to, responses, code) => to.deliver(responses, code),
    ease: (to) => to.ease(),
  });
  const responses = responsesTo({ op: OP.SET, key: 'k', value: 'v', id: 7 });
  /** `meanwhile` happens between the request and its answer: peers are told by another thread. */
  const ask = (
    owners: readonly (readonly string[])[],
    meanwhile = (): void => {},
    detour?: Detour,
  ): void => {
    const untilMs = timers.monotonicMs() + DEADLINE_MS;
    const generations = reach.generations();
    const base = { owners: () => owners, level: 'quorum', untilMs, generations } as const;
    const claim = { ...base, ...(detour && { detour }) };
    party.claims = new Map([[7, claim]]);
    meanwhile();
    claims.pass(party, responses, 0);
    timers.pass(100);
  };
  const told = (): number[] => party.responses.map(({ status }) => status);
  return { timers, reach, view, party, claims, ask, told, b, c };
}

test('a change is told of when a majority of each group has it', () => {
  const { reach, timers, ask, told, b, c } = open();
  ask([
    ['a', 'c'],
    ['a', 'b'],
  ]);
  reach.advance(b, 0, 100);
  timers.pass(100);
  expect(told()).toEqual([]);
  reach.advance(c, 0, 100);
  timers.pass(100);
  expect(told()).toEqual([STATUS.OK]);
});

test('what needs nobody else is answered at once, out of a message and behind it', () => {
  const { reach, timers, party, claims, ask, b } = open();
  const told = (): number[] => party.responses.map(({ id }) => id);
  ask([['a', 'b', 'c']]);
  claims.pass(party, responsesTo({ op: OP.PING, id: 8 }), 0);
  expect(told()).toEqual([8]);
  party.claims = new Map(party.claims).set(9, {
    owners: () => [['a', 'b', 'c']],
    level: 'quorum',
    untilMs: timers.monotonicMs() + 1_000,
    generations: reach.generations(),
  });
  const set = { op: OP.SET, key: 'k', value: 'v', id: 9 };
  claims.pass(party, responsesTo({ op: OP.PING, id: 10 }, set, { op: OP.PING, id: 11 }), 0);
  expect(told()).toEqual([8, 10, 11]);
  reach.advance(b, 0, 100);
  timers.pass(100);
  expect(told()).toEqual([8, 10, 11, 7, 9]);
});

test('what too few have at the deadline is undecided', () => {
  const { timers, ask, told } = open();
  ask([['a', 'b', 'c']]);
  timers.pass(DEADLINE_MS);
  expect(told()).toEqual([STATUS.UNDECIDED]);
});

test('what was given up counts as told to nobody, even before it is answered', () => {
  const { reach, timers, ask, told, b } = open();
  ask([['a', 'b', 'c']], () => reach.giveUp(b));
  // What comes behind it has nothing for the peer, or reaches it.
  reach.advance(b, 0, 100);
  timers.pass(100);
  expect(told()).toEqual([]);
  timers.pass(DEADLINE_MS);
  expect(told()).toEqual([STATUS.UNDECIDED]);
});

describe('a change takes its detour', () => {
  const detoured = (hinder: (rig: ReturnType<typeof open>) => void, begun: number): void => {
    const rig = open();
    const { timers, reach, ask, told, b, c } = rig;
    const ends: (() => void)[] = [];
    const detour = { number: 1, begin: (done: () => void) => void ends.push(done) };
    ask([['a', 'b', 'c']], () => hinder(rig), detour);
    expect(ends.length).toBe(begun);
    for (const row of begun === 0 ? [c] : [b, c]) reach.advance(row, 0, 100);
    timers.pass(100);
    // Positions say nothing any more.
    expect(told()).toEqual(begun === 0 ? [STATUS.OK] : []);
    for (const end of ends) end();
    timers.pass(100);
    expect(told()).toEqual([STATUS.OK]);
    expect(ends.length).toBe(begun);
  };

  test('when it was given up for too many', () => {
    detoured(({ reach, b, c }) => {
      reach.giveUp(b);
      reach.giveUp(c);
    }, 1);
  });

  test('when there is another configuration', () => {
    detoured(({ view }) => {
      view.configuration = { ...view.configuration, number: 2 };
    }, 1);
  });

  test('and not while enough can still have it', () => {
    detoured(({ reach, b }) => reach.giveUp(b), 0);
  });
});
