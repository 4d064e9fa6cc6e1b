/** Renders the tables in `docs/reference/settings.md` from the settings in `src/config`. */
import { markdownTable } from '../../../bench/tables/page.js';
import { planMemory } from '../../../src/config/processBudget.js';
import {
  defaultOf,
  getSetting,
  SETTING_TOPICS,
  type SettingName,
} from '../../../src/config/settings.js';

const MIB = 1024 * 1024;

const BUFFER_DEFAULT = '`32mb`, or less if memory is short; at least twice `max-value`';

/** Defaults that depend on the machine or on `max-value`, and so have no single value to print. */
const COMPUTED_DEFAULTS: Partial<Record<SettingName, string>> = {
  threads: 'CPUs − 1, as far as memory allows; at least 1',
  'max-value': '`16mb`, or less on a machine or container below 2gb',
  'memory-limit': "the container's limit, or the machine's memory",
  memory: 'depends on the machine',
  'hit-ratio-curve': '`true`, or `false` on a machine or container below 300mb',
  'strong-memory': '`64mb`, or less on a machine or container below 2gb',
  'max-pipelined': BUFFER_DEFAULT,
  'max-backpressure': BUFFER_DEFAULT,
};

/** Evaluates the default on two fictitious machines, so the page is the same on every real one. */
function describeDefault(name: SettingName): string {
  const { format } = getSetting(name);
  const small = defaultOf(name, planMemory({ cores: 1, memoryBytes: 256 * MIB }));
  const large = defaultOf(name, planMemory({ cores: 32, memoryBytes: 65_536 * MIB }));
  if (small === large) return small === undefined || small === '' ? '–' : `\`${format(small)}\``;
  const description = COMPUTED_DEFAULTS[name];
  if (description !== undefined) return description;
  throw new Error(`the default of ${name} is computed: describe it in COMPUTED_DEFAULTS`);
}

function tableOf(names: readonly SettingName[]): string {
  const rows = names.map((name) => [
    `\`${name}\``,
    describeDefault(name),
    getSetting(name).isDynamic ? 'at run time' : 'by restart',
    getSetting(name)
      .help.replace(/--[a-z-]+|ORLOP_\w+|HOST:\S+…/g, '`$&`')
      .replaceAll('|', '\\|'),
  ]);
  return markdownTable(['setting', 'default', 'changes', 'meaning'], rows);
}

export function settingsTable(): string {
  return SETTING_TOPICS.map(({ title, names }) => `### ${title}\n\n${tableOf(names)}`).join('\n\n');
}
