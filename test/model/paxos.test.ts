/**
 * Exhaustive model check of single-decree Paxos with three acceptors and competing proposers.
 * Messages arrive in any order, any number of times, or never. The model runs the production
 * functions; each mutant is a known bug in them that the check must detect.
 */

import { describe, expect, test } from 'vitest';
import { type Random, seededRandom } from '../../src/base/random.js';
import type { Ballot } from '../../src/cluster/paxos/ballot.js';
import {
  type Accepted,
  type Acceptor,
  handleRequest,
  handleResponse,
  isMajority,
  type ProposerRules,
  type Response,
  type Round,
  startRound,
} from '../../src/cluster/paxos/paxos.js';
import { seed as SEED } from '../support/seed.js';

const ACCEPTORS = ['x', 'y', 'z'];

/** The functions under test, or a mutant of them. */
interface Implementation {
  readonly onRequest: typeof handleRequest<string>;
  readonly onResponse: typeof handleResponse<string>;
  readonly quorum: number;
}

const PRODUCTION: Implementation = {
  onRequest: handleRequest,
  onResponse: handleResponse,
  quorum: 2,
};

/** An acceptor and the ids of all responses it has sent to each proposer. */
interface AcceptorNode {
  readonly acceptor: Acceptor<string>;
  readonly sent: readonly (readonly number[])[];
}

/** Interns responses, so that states can refer to them by id. */
class Responses {
  readonly list: Response<string>[] = [];
  readonly #ids = new Map<string, number>();

  idOf(response: Response<string>): number {
    const text = JSON.stringify(response);
    const number = this.#ids.get(text) ?? this.list.push(response) - 1;
    this.#ids.set(text, number);
    return number;
  }
}

const RESPONSES = new Responses();

interface World {
  readonly acceptors: readonly AcceptorNode[];
  readonly rounds: readonly Round<string>[];
}

function start(ballots: readonly Ballot[]): World {
  return {
    acceptors: ACCEPTORS.map(() => ({ acceptor: {}, sent: ballots.map(() => []) })),
    rounds: ballots.map((ballot) => startRound<string>(ballot)),
  };
}

function replaced<T>(list: readonly T[], at: number, value: T): T[] {
  return list.map((old, index) => (index === at ? value : old));
}

/**
 * Delivers to an acceptor a request of any phase that the proposer has reached. Rejections are not
 * delivered: they only end a round, which is equivalent to never continuing it.
 */
function deliverRequest(
  world: World,
  paxos: Implementation,
  proposer: number,
  at: number,
): World[] {
  const { ballot, value } = world.rounds[proposer] as Round<string>;
  const requests = [
    { kind: 'prepare', ballot } as const,
    ...(value === undefined ? [] : [{ kind: 'accept', ballot, value } as const]),
  ];
  return requests.map((request) => {
    const node = world.acceptors[at] as AcceptorNode;
    const { acceptor, response } = paxos.onRequest(node.acceptor, request);
    const number = RESPONSES.idOf(response);
    const received = node.sent[proposer] as readonly number[];
    const isNew = response.kind !== 'refused' && !received.includes(number);
    const more = (): number[] => [...received, number].sort((a, b) => a - b);
    const sent = isNew ? replaced(node.sent, proposer, more()) : node.sent;
    return { ...world, acceptors: replaced(world.acceptors, at, { acceptor, sent }) };
  });
}

/** Delivers to a proposer any response that the acceptor has ever sent to it. */
function deliverResponse(
  world: World,
  paxos: Implementation,
  proposer: number,
  at: number,
): World[] {
  const round = world.rounds[proposer] as Round<string>;
  const rules: ProposerRules<string> = {
    isQuorum: (received) => received.size >= paxos.quorum,
    change: (found) => found ?? `of ${round.ballot.id}`,
  };
  return (world.acceptors[at]?.sent[proposer] ?? []).map((number) => {
    const response = RESPONSES.list[number] as Response<string>;
    const next = paxos.onResponse(round, ACCEPTORS[at] as string, response, rules);
    return { ...world, rounds: replaced(world.rounds, proposer, next) };
  });
}

const acceptedText = (accepted: Accepted<string> | undefined): string =>
  accepted === undefined ? '' : `${accepted.ballot.id}=${accepted.value}`;

/** Canonical key of a state. Acceptors are symmetric, so their order is ignored. */
function keyOf({ acceptors, rounds }: World): string {
  const acceptorKeys = acceptors.map(({ acceptor, sent }, at) => {
    const received = rounds.map((round) => (round.votes.has(ACCEPTORS[at] as string) ? 1 : 0));
    const { promised, accepted } = acceptor;
    return `${promised?.id}|${acceptedText(accepted)}|${sent.join('/')}|${received.join('')}`;
  });
  const rest = rounds.map(
    ({ phase, highestAccepted, value }) => `${phase}|${acceptedText(highestAccepted)}|${value}`,
  );
  return `${acceptorKeys.sort().join(' ')} ${rest.join(' ')}`;
}

/** The values that a majority of acceptors has ever accepted under one ballot. */
function chosenIn(world: World): Set<string> {
  const chosen = new Set<string>();
  world.rounds.forEach((round, proposer) => {
    const accepted = new Set<string>();
    world.acceptors.forEach(({ sent }, at) => {
      const kinds = (sent[proposer] ?? []).map((number) => RESPONSES.list[number]?.kind);
      if (kinds.includes('accepted')) accepted.add(ACCEPTORS[at] as string);
    });
    if (isMajority(accepted, ACCEPTORS) && round.value !== undefined) chosen.add(round.value);
    if (round.phase === 'chosen') chosen.add(round.value as string);
  });
  return chosen;
}

/** All successor states. */
function successorsOf(world: World, paxos: Implementation): World[] {
  return world.rounds.flatMap((_, proposer) =>
    ACCEPTORS.flatMap((__, at) => [
      ...deliverRequest(world, paxos, proposer, at),
      ...deliverResponse(world, paxos, proposer, at),
    ]),
  );
}

interface Exploration {
  readonly states: number;
  /** All values that were chosen in any state. */
  readonly chosen: Set<string>;
  readonly violated: boolean;
}

/** Visits every reachable state. */
function explore(paxos: Implementation, ballots: readonly Ballot[]): Exploration {
  const first = start(ballots);
  const seen = new Set([keyOf(first)]);
  const waiting = [first];
  const everChosen = new Set<string>();
  for (let world = waiting.pop(); world !== undefined; world = waiting.pop()) {
    const chosen = chosenIn(world);
    for (const value of chosen) everChosen.add(value);
    if (chosen.size > 1) return { states: seen.size, chosen: everChosen, violated: true };
    for (const next of successorsOf(world, paxos)) {
      const key = keyOf(next);
      if (seen.has(key)) continue;
      seen.add(key);
      waiting.push(next);
    }
  }
  return { states: seen.size, chosen: everChosen, violated: false };
}

/** The number of random 60-step runs until two values are chosen, or undefined after `runs`. */
function runsUntilBroken(paxos: Implementation, random: Random, runs: number): number | undefined {
  for (let run = 1; run <= runs; run++) {
    let world = start(BALLOTS);
    for (let step = 0; step < 60; step++) {
      const next = successorsOf(world, paxos);
      world = next[random.below(next.length)] as World;
    }
    if (chosenIn(world).size > 1) return run;
  }
  return undefined;
}

const ballot = (round: number, id: string): Ballot => ({ round, id, instanceId: '0'.repeat(16) });
const BALLOTS = [ballot(1, 'a'), ballot(2, 'b')];

/** Known bugs that the check must detect. */
const MUTANTS: Readonly<Record<string, Implementation>> = {
  'an acceptor forgets its promise': {
    ...PRODUCTION,
    onRequest: (acceptor, request) => {
      const reaction = handleRequest(acceptor, request);
      const { promised: _, ...forgetful } = reaction.acceptor;
      return { ...reaction, acceptor: forgetful };
    },
  },
  'an acceptor forgets its accepted value': {
    ...PRODUCTION,
    onRequest: (acceptor, request) => {
      const reaction = handleRequest(acceptor, request);
      const { accepted: _, ...forgetful } = reaction.acceptor;
      return { ...reaction, acceptor: forgetful };
    },
  },
  'an acceptor accepts below its promise': {
    ...PRODUCTION,
    onRequest: (acceptor, request) =>
      handleRequest(request.kind === 'accept' ? {} : acceptor, request),
  },
  'a proposer ignores accepted values': {
    ...PRODUCTION,
    onResponse: (round, from, response, rules) =>
      handleResponse(
        round,
        from,
        { kind: response.kind, ballot: response.ballot } as Response<string>,
        rules,
      ),
  },
  'a minority counts as a quorum': { ...PRODUCTION, quorum: 1 },
};

describe('single-decree Paxos', () => {
  test('never chooses two values under any message order @nightly', () => {
    const { states, chosen, violated } = explore(PRODUCTION, BALLOTS);
    console.info(`${states} states`);
    expect(violated).toBe(false);
    expect(chosen).toEqual(new Set(['of a', 'of b']));
    expect(states).toBeGreaterThan(1000);
  });

  test.each(Object.entries(MUTANTS))('violates safety when %s', (name, paxos) => {
    const runs = runsUntilBroken(paxos, seededRandom(SEED), 20_000);
    console.info(`${name}: found in run ${runs}`);
    expect(runs, `replay with SEED=${SEED}`).toBeDefined();
  });

  test('adopts the value accepted under the highest ballot', () => {
    const received = [
      {
        kind: 'promised',
        ballot: ballot(9, 'p'),
        accepted: { ballot: ballot(3, 'a'), value: 'old' },
      },
      {
        kind: 'promised',
        ballot: ballot(9, 'p'),
        accepted: { ballot: ballot(4, 'b'), value: 'new' },
      },
    ] as const;
    for (const order of [received, [...received].reverse()]) {
      let round = startRound<string>(ballot(9, 'p'));
      const rules: ProposerRules<string> = {
        isQuorum: (all) => all.size >= 2,
        change: (found) => `${found}!`,
      };
      order.forEach((response, at) => {
        round = handleResponse(round, ACCEPTORS[at] as string, response, rules);
      });
      expect(round).toMatchObject({ phase: 'accepting', value: 'new!' });
    }
  });
});
