/** Races between writes that are published to the change feeds. */
import { START_MS } from '../../support/rig.js';
import { checkFeeds } from '../feed.js';
import type { Fixture } from '../fixture.js';
import {
  clear,
  get,
  incr,
  merge,
  remove,
  set,
  taggedValue,
  touch,
  versionAt,
} from '../requests.js';
import { type Scenario, sends } from '../scenario.js';
import type { Run } from '../scheduler.js';

const FEED = { memoryBytes: 310_000, feedBytes: 4096 } as const;

/** Enables the feeds and sets a key. */
export const setWithFeed = (fixture: Fixture): void => {
  fixture.world.first.exports.setFeedConsumers(1);
  fixture.run(0, set('k', 'old'));
};

/** Enables the feeds on an empty arena. */
const enableFeeds = (fixture: Fixture): void => {
  fixture.world.first.exports.setFeedConsumers(1);
};

/** Replaying the feeds must reproduce the contents of the table. */
function checkFeedsMatch(fixture: Fixture, run: Run): void {
  const reader = fixture.world.fibers.findIndex((_, lane) => !run.deaths.includes(lane));
  checkFeeds(fixture.world, fixture.read(reader, START_MS, ['k', 'j', 'n']));
}

export const FEED_SCENARIOS: readonly Scenario[] = [
  {
    name: 'feed of sets',
    arena: FEED,
    setup: setWithFeed,
    actors: [sends(set('k', 'a'), set('j', 'a')), sends(set('k', 'b'), set('j', 'b'))],
    check: checkFeedsMatch,
  },
  {
    name: 'feed of inserts and deletes',
    arena: FEED,
    setup: setWithFeed,
    actors: [sends(remove('k'), set('k', 'a')), sends(set('k', 'b'), remove('k'))],
    check: checkFeedsMatch,
  },
  {
    name: 'feed of an insert and of deletes of an absent key',
    arena: FEED,
    setup: enableFeeds,
    actors: [sends(set('k', 'a'), get('k')), sends(remove('k'), remove('k'))],
    check: checkFeedsMatch,
  },
  {
    name: 'feed of counters and a touch',
    arena: FEED,
    setup: setWithFeed,
    actors: [sends(incr('n'), touch('k', 5000)), sends(incr('n'), incr('n'), set('k', 'b'))],
    check: checkFeedsMatch,
  },
  {
    name: 'feed of a clear against inserts',
    arena: FEED,
    setup: setWithFeed,
    actors: [sends(clear(), get('k')), sends(set('k', 'b'), set('j', 'b'))],
    check: checkFeedsMatch,
  },
  {
    name: 'feed of merges',
    arena: FEED,
    setup: setWithFeed,
    actors: [
      sends(merge('k', 'merged', versionAt(5, 3)), set('k', 'a')),
      sends(set('k', taggedValue('b', 700)), set('k', taggedValue('c', 700))),
    ],
    check: checkFeedsMatch,
  },
];
