/** For tests that compare two ways to run the examples of the command table. */
import {
  createFixtures,
  expand,
  fixturesOf,
  parseExample,
} from '../../../../../bench/commands/examples.js';
import { seededRandom } from '../../../../../src/base/random.js';
import { KEYSPACE_COMMANDS } from '../../../../../src/redis/engine/commandTable.js';
import { PORT_COMMANDS } from '../../../../../src/redis/port/portCommands.js';
import type { PipelineHarness } from '../../../../support/pipelineHarness.js';

/** Their replies or effects are random. */
const RANDOM = /^(spop|srandmember|hrandfield|zrandmember)$/;

/** The first number of a blocking command: the seconds for which it waits if its key is absent. */
const TIMEOUT = /(?<=(^|; )B[LRZ]\D*) 1\b/g;

/** Each row's example, on the keys with `id`. The first commands create them. */
export function examplesOf(id: (row: number) => string, skipped = RANDOM) {
  return KEYSPACE_COMMANDS.filter(({ name }) => !skipped.test(name)).map(({ example, index }) => {
    const cycle = parseExample(example.replace(TIMEOUT, ' 0.001'));
    const lines = (commands: readonly (readonly string[])[]) => commands.map((it) => it.join(' '));
    const fixtures = lines(createFixtures(fixturesOf(cycle), id(index)));
    return { fixtures, commands: lines(expand(cycle, id(index), seededRandom(1))) };
  });
}

/** The node's counts for each command. */
export const countsOf = ({ recorder }: PipelineHarness) =>
  PORT_COMMANDS.map((it) => [it.command, recorder.series(it).read().databases]);
