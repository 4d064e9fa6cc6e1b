/** Races on large collections, between writers, readers, the node cleaner and a dying thread. */

import { splitIntoParts } from '../../../src/protocol/packed.js';
import { ENCODING_PART, TYPE_LIST, TYPE_SORTED_SET } from '../../../src/protocol/wire.js';
import { pack } from '../../support/collections.js';
import type { Operation } from '../../support/elements.js';
import { START_MS } from '../../support/rig.js';
import { OP, type Request } from '../../support/wire.js';
import { ArenaMap } from '../arenaMap.js';
import { checkEditRecords, checkNewestRecord } from '../feed.js';
import type { Fixture } from '../fixture.js';
import {
  edit,
  type PartRequest,
  racingFiller,
  readElements as read,
  remove,
  set,
  taggedValue,
  touch,
} from '../requests.js';
import { type CoverageGoal, type Scenario, sends } from '../scenario.js';
import { deaths, survives } from './laneRecovery.js';

/** A list's leaf with two of `ELEMENTS`. */
const LEAF_BYTES = 112;

export const TREE_ARENA = {
  memoryBytes: 310_000,
  feedBytes: 4096,
  treeShape: { packedBytes: 64, leafBytes: LEAF_BYTES, children: 4 },
};

const memberOf = (name: string, bytes = 30): Buffer => Buffer.from(taggedValue(name, bytes));
const MEMBERS = [...'abcd'].map((name) => ({ member: memberOf(name), score: 0 }));
const ELEMENTS = MEMBERS.map(({ member }) => ({ member }));

/** The model tells states apart by their length, so each writer pushes another. */
const pushed = (bytes: number): Operation => ({ kind: 'pushRight', member: memberOf('p', bytes) });
const push = (key: string, bytes: number): Request => edit(TYPE_LIST, key, [pushed(bytes)]);
const put = (name: string, score: number): Request =>
  edit(TYPE_SORTED_SET, 'z', [{ kind: 'put', member: memberOf(name), score }]);
const setList = (key: string): Request =>
  set(key, '', { encoding: TYPE_LIST, value: pack(TYPE_LIST, ELEMENTS) });
const REPLACE_FIRST: Operation = { kind: 'set', index: 0, member: memberOf('first') };

/** Its first leaf fits in the segment that `nearlyFill` leaves, and its last one does not. */
const SPANNING_EDIT = edit(TYPE_LIST, 'c', [REPLACE_FIRST, pushed(21), pushed(22), pushed(23)]);

function buildWithFeed(fixture: Fixture): void {
  fixture.run(0, setList('k'));
  fixture.world.first.exports.setFeedConsumers(1);
  fixture.run(0, push('k', 20));
}

/** Leaves `k` in a mostly dead segment of lane 0 that is almost full, and `c` in one of lane 1. */
function nearlyFill(fixture: Fixture): void {
  const map = new ArenaMap(fixture.world);
  const leaves =
    map.constant('L_CURSORS') + map.constant('CURSOR_LEAF') * map.constant('CURSOR_BYTES');
  const field = (name: string): number => map.word(map.laneBlock(0) + leaves + map.constant(name));
  for (const request of [setList('k'), read('k')]) fixture.run(0, request);
  const list = pack(TYPE_LIST, ELEMENTS);
  fixture.fillUntil(
    0,
    (n) =>
      n === 0
        ? { op: OP.SET, key: 'f', encoding: TYPE_LIST, value: list }
        : edit(TYPE_LIST, 'f', [REPLACE_FIRST]),
    () => field('CURSOR_END') - field('CURSOR_NEXT') < 2 * LEAF_BYTES,
  );
  for (const request of [setList('c'), read('c')]) fixture.run(1, request);
}

/** Each tree is larger than a segment, so it is freed from the stack of removed trees. */
function buildLarge(fixture: Fixture): void {
  const value = pack(TYPE_LIST, Array(5).fill({ member: memberOf('large', 850) }));
  for (const key of ['k', 'c'])
    for (const request of [set(key, '', { encoding: TYPE_LIST, value }), read(key)])
      fixture.run(0, request);
}

/** In this arena, the tree of nine elements is built in steps. */
const STEPS_ARENA = { ...TREE_ARENA, treeShape: { ...TREE_ARENA.treeShape, packedBytes: 1 } };

function setLongList(fixture: Fixture): void {
  const value = pack(TYPE_LIST, Array(9).fill({ member: Buffer.from('e') }));
  fixture.run(0, set('k', '', { encoding: TYPE_LIST, value }));
}

const checkRecords = (key: string) => (fixture: Fixture) =>
  checkEditRecords(fixture.world, key, fixture.get(1, START_MS, key)?.version);

const WHOLE = pack(TYPE_LIST, ELEMENTS.slice(1));
const PARTS = [...splitIntoParts('list', WHOLE, new Uint8Array(8), 1000)].map(
  (value): PartRequest => ({
    ...set('k', '', { encoding: TYPE_LIST | ENCODING_PART, value }),
    whole: WHOLE,
  }),
);

function deathInCommit(target: string, before: readonly Request[]): Scenario {
  return {
    name: `death in the commit of a draft to ${target}`,
    arena: TREE_ARENA,
    bound: 1,
    setup: (fixture) => {
      fixture.world.first.exports.setFeedConsumers(1);
      for (const request of [...before, ...PARTS.slice(0, -1)]) fixture.run(0, request);
    },
    actors: [sends(...PARTS.slice(-1)), survives([read('k')], [read('k')])],
    check: (fixture) =>
      checkNewestRecord(fixture.world, 'k', fixture.get(1, START_MS, 'k')?.version),
  };
}

const moved: CoverageGoal = (fixture) => fixture.countedSince('NODES_MOVED') > 0;

export const WRITERS: Scenario = {
  name: 'edit against edit, touch and read of a tree',
  arena: TREE_ARENA,
  bound: 1,
  setup: buildWithFeed,
  actors: [sends(push('k', 21)), sends(push('k', 23), touch('k', 5000)), sends(read('k'))],
  check: checkRecords('k'),
};

export const CLEANER_AND_WRITER: Scenario = {
  name: 'node cleaner against an edit that spans two segments',
  arena: TREE_ARENA,
  bound: 1,
  setup: nearlyFill,
  // A lane cleans in proportion to what it has allocated.
  actors: [
    sends(SPANNING_EDIT),
    sends(),
    function* (actor) {
      yield* actor.run(push('k', 21));
      yield* actor.run(racingFiller(1), racingFiller(2));
    },
  ],
  coverage: { 'nodes were moved': moved },
};

/** The last, paged filler claims the freed segment, which the debug build poisons. */
export const CLEANER_AND_READER: Scenario = {
  name: 'node cleaner against read',
  arena: TREE_ARENA,
  bound: 1,
  setup: nearlyFill,
  actors: [
    sends(SPANNING_EDIT, racingFiller(0), racingFiller(1), racingFiller(2, 1100)),
    sends(read('k')),
  ],
  coverage: { 'nodes were moved': moved },
};

export const TREE_SCENARIOS: readonly Scenario[] = [
  WRITERS,
  CLEANER_AND_WRITER,
  CLEANER_AND_READER,
  {
    name: 'building a tree against building and delete',
    arena: TREE_ARENA,
    bound: 1,
    setup: (fixture) => {
      const value = pack(TYPE_SORTED_SET, MEMBERS);
      fixture.run(0, set('z', '', { encoding: TYPE_SORTED_SET, value }));
    },
    actors: [sends(put('b', 1)), sends(read('z'), remove('z'))],
    coverage: { 'a tree was built': (fixture) => fixture.countedSince('TREES_BUILT') > 0 },
  },
  {
    name: 'freeing a large tree against the removal of another',
    arena: TREE_ARENA,
    bound: 1,
    setup: buildLarge,
    actors: [sends(remove('k')), sends(remove('c'), read('k'))],
  },
  {
    name: 'building a tree in steps against building and delete',
    arena: STEPS_ARENA,
    bound: 0,
    setup: setLongList,
    actors: [sends(push('k', 21)), sends(read('k'), remove('k'))],
  },
  ...deaths([
    deathInCommit('a new key', []),
    deathInCommit('a tree', [setList('k'), read('k')]),
    {
      name: 'death while building a tree in steps',
      arena: STEPS_ARENA,
      bound: 0,
      setup: setLongList,
      actors: [sends(read('k')), survives([], [push('k', 23)])],
    },
    {
      name: 'death in an edit of a tree',
      arena: TREE_ARENA,
      bound: 1,
      setup: buildWithFeed,
      actors: [sends(push('k', 21)), survives([push('k', 23)], [push('k', 27)])],
      check: checkRecords('k'),
    },
    {
      name: 'death while building and deleting a tree',
      arena: TREE_ARENA,
      bound: 1,
      setup: (fixture) => void fixture.run(0, setList('k')),
      actors: [sends(read('k'), remove('k')), survives([push('k', 23)], [])],
    },
    {
      name: 'death while freeing a large tree',
      arena: TREE_ARENA,
      bound: 0,
      setup: buildLarge,
      actors: [sends(remove('k')), survives([remove('c')], [read('c')])],
    },
    {
      name: 'death in an update of two segments, and in the node cleaner',
      arena: TREE_ARENA,
      bound: 1,
      setup: nearlyFill,
      actors: [sends(SPANNING_EDIT), survives([read('k')], [read('c')])],
      coverage: { 'nodes were moved': moved },
    },
  ]),
];
