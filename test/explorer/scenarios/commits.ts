/** Races with commits of several keys, which must look atomic also if their thread dies. */
import { START_MS } from '../../support/rig.js';
import type { Request } from '../../support/wire.js';
import { checkFeeds } from '../feed.js';
import type { Fixture } from '../fixture.js';
import {
  clear,
  filler,
  get,
  incr,
  racingFiller,
  remove,
  set,
  taggedValue,
  transaction,
} from '../requests.js';
import { type ActorScript, type CoverageGoal, type Scenario, sends } from '../scenario.js';
import { survives } from './laneRecovery.js';
import { TREE_ARENA } from './trees.js';

const SMALL = { memoryBytes: 310_000, feedBytes: 4096, policy: 'fifo' } as const;
const READ_ALL = transaction('MGET a b c', 'LLEN list');
const TRANSFER = transaction('INCRBY a -1', 'INCRBY b 1');
const MEMBER = taggedValue('m', 30);
const PUSH_AND_MOVE = transaction(`RPUSH list ${MEMBER}`, 'SET c 1', 'DEL a');

function openAccounts(fixture: Fixture): void {
  fixture.run(0, transaction('SET a 10', 'SET b 20'));
}

function withFeed(fixture: Fixture): void {
  fixture.world.first.exports.setFeedConsumers(1);
  openAccounts(fixture);
}

function withTree(fixture: Fixture): void {
  openAccounts(fixture);
  for (let n = 0; n < 5; n++) fixture.run(0, transaction(`RPUSH list ${MEMBER}`));
}

const race = (name: string, commit: Request, other: ActorScript): Scenario => ({
  name: `a commit against ${name}`,
  arena: SMALL,
  setup: openAccounts,
  actors: [sends(commit), other],
  finalRead: READ_ALL,
});

const redone: CoverageGoal = (_, run) => run.history.redoneCommits > 0;

const death = (name: string, commit: Request, more: Partial<Scenario>): Scenario => ({
  name: `death in ${name}`,
  arena: SMALL,
  bound: 1,
  killableLane: 0,
  actors: [sends(commit), survives([], [TRANSFER]), sends(get('b'), get('a'))],
  finalRead: READ_ALL,
  coverage: { 'a commit was finished': redone },
  ...more,
});

export const COMMIT_SCENARIOS: readonly Scenario[] = [
  race('reads of one key', TRANSFER, sends(get('a'), get('b'))),
  race('commands on one key', TRANSFER, sends(transaction('GET a'), transaction('INCRBY b 5'))),
  race('a read of both keys', TRANSFER, sends(transaction('MGET b a'))),
  race('a transaction that reads', TRANSFER, sends(transaction('GET b', 'GET a', 'GET c'))),
  race('writes of one key', TRANSFER, sends(set('b', '50'), incr('a', 5n))),
  race('a delete', TRANSFER, sends(remove('b'))),
  race('an insert', transaction('INCRBY a -1', 'INCRBY c 1'), sends(set('c', '50'))),
  race('the opposite commit', TRANSFER, sends(transaction('INCRBY b -3', 'INCRBY a 3'))),
  race('write skew', transaction('GET c', 'SET a 0'), sends(transaction('GET a', 'SET c 0'))),
  race('blind writes', transaction('SET a 1', 'SET c 1'), sends(transaction('SET c 2', 'SET a 2'))),
  race('a clear', TRANSFER, sends(clear())),
  {
    ...race('a cleaner', TRANSFER, sends(racingFiller(0), transaction('MGET a b'))),
    bound: 1,
    setup: (fixture) => {
      const before = fixture.evictions();
      fixture.fillUntil(1, filler, () => fixture.evictions() > before + 20);
      openAccounts(fixture);
    },
    coverage: { 'items were evicted': (fixture) => fixture.evictionsSince() > 0 },
  },
  death('a transfer', TRANSFER, {
    setup: withFeed,
    check: (fixture) => checkFeeds(fixture.world, fixture.read(1, START_MS, ['a', 'b'])),
  }),
  death('the commit of an edit, an insert and a delete', PUSH_AND_MOVE, {
    arena: TREE_ARENA,
    setup: withTree,
    actors: [sends(PUSH_AND_MOVE), survives([], [READ_ALL])],
  }),
];
