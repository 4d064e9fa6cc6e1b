/**
 * Plants a bug against each invariant of trees (`docs/internals/store.md`), and one in the
 * check of an edit record's digest. All are compiled into one core, and a word of the arena's
 * header selects one.
 */
import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import asc from 'assemblyscript/asc';
import { beforeAll, expect, test } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import { TYPE_LIST } from '../../src/protocol/wire.js';
import { pack } from '../support/collections.js';
import { editRecord } from '../support/elements.js';
import { FLAG, OP, STATUS } from '../support/wire.js';
import { Explorer, Failure } from './explorer.js';
import { Fixture } from './fixture.js';
import { instrument } from './instrument.js';
import { versionAt } from './requests.js';
import type { Scenario } from './scenario.js';
import { CLEANER_AND_READER, CLEANER_AND_WRITER, TREE_ARENA, WRITERS } from './scenarios/trees.js';
import { World } from './world.js';

/** An unused word. */
const SWITCH_AT = 8;

interface Bug {
  readonly name: string;
  readonly file: string;
  /** Source text, and its replacement, in which `PLANTED` is the condition. */
  readonly patch: readonly [string, string];
  readonly imports?: string;
  readonly scenario?: Scenario;
}

const BUGS: readonly Bug[] = [
  {
    name: 'a published branch is changed in place',
    file: 'collection/path.ts',
    patch: ['isNewNode(branch)', '(PLANTED || $&)'],
    scenario: WRITERS,
  },
  {
    name: 'a head that has lost publishes replaced nodes again',
    file: 'collection/tree.ts',
    patch: ['  commitUpdate();', 'commitUpdate(); if (PLANTED) entry = atomic.load<u64>(at);'],
    scenario: WRITERS,
  },
  {
    name: 'a segment is sealed before its update is published',
    file: 'collection/treeUpdate.ts',
    patch: ['  held = header;', 'if (PLANTED) sealSegment(header); else held = header;'],
    scenario: CLEANER_AND_WRITER,
  },
  {
    name: 'a reader uses nodes after it has unpinned',
    file: 'redis/commands/internal.ts',
    patch: ['  const from = isLast', 'if (PLANTED) unpin(); $&'],
    imports: 'import { unpin } from "../../memory/epoch";',
    scenario: CLEANER_AND_READER,
  },
  {
    name: 'dead bytes are counted twice',
    file: 'memory/treeNode.ts',
    patch: ['segmentOfItem(node), nodeBytes(node)', '$& << u32(PLANTED)'],
    scenario: WRITERS,
  },
  {
    name: 'the digest of an edit record is not checked',
    file: 'commands/edit.ts',
    patch: ['return recordedDigest(', 'return PLANTED || recordedDigest('],
  },
];

function readPatched(name: string, folder: string): string | null {
  const path = resolve(folder, name);
  let text: string;
  try {
    text = readFileSync(path, 'utf8');
  } catch {
    // The compiler tries several names for an import.
    return null;
  }
  for (const [index, { file, patch, imports = '' }] of BUGS.entries()) {
    if (path !== packageFile('assembly', file)) continue;
    expect(text).toContain(patch[0]);
    const condition = `(load<u32>(${SWITCH_AT}) == ${index + 1})`;
    text = imports + text.replace(patch[0], patch[1].replace('PLANTED', condition));
  }
  return text;
}

let core: WebAssembly.Module;

beforeAll(async () => {
  let text = '';
  const args = ['assembly/index.ts', '--baseDir', packageFile(), '--target', 'debug'];
  const { error, stderr } = await asc.main(args, {
    readFile: readPatched,
    writeFile: (name, contents) => {
      if (name.endsWith('.wat')) text = String(contents);
    },
  });
  if (error) throw new Error(String(stderr), { cause: error });
  core = instrument(text, 0);
});

function plant({ world }: Fixture, bug: Bug | undefined): void {
  world.words[SWITCH_AT >> 2] = bug === undefined ? 0 : BUGS.indexOf(bug) + 1;
}

test.each(BUGS.filter(({ scenario }) => scenario))('the explorer finds that $name', (bug) => {
  const scenario = bug.scenario as Scenario;
  const setup = (fixture: Fixture): void => {
    scenario.setup?.(fixture);
    plant(fixture, bug);
  };
  new Explorer(core, scenario).enumerate(0);
  expect(() => new Explorer(core, { ...scenario, setup }).enumerate(1)).toThrow(Failure);
});

test('only the digest keeps an edit record from applying to another value of its version', () => {
  const statusWith = (bug?: Bug): number | undefined => {
    const fixture = new Fixture(new World(core, { ...TREE_ARENA, lanes: 1 }));
    plant(fixture, bug);
    // Without a consumer of the feed, a record applies only to a tree.
    const member = Buffer.alloc(30);
    const list = pack(TYPE_LIST, new Array(4).fill({ member }));
    const merge = { op: OP.MERGE, key: 'k', encoding: TYPE_LIST };
    fixture.run(0, { ...merge, version: versionAt(0), value: list });
    // A push of an empty element.
    const value = editRecord(versionAt(0), [4, 0]);
    const record = { ...merge, version: versionAt(1), flags: FLAG.EDIT_RECORD, value };
    return fixture.run(0, record)[0]?.status;
  };
  expect([statusWith(), statusWith(BUGS.at(-1))]).toEqual([STATUS.BEHIND, STATUS.OK]);
});
