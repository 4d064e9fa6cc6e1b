/** `orlop config`: prints the effective configuration. */
import type { Command } from 'commander';
import { formatSettings } from '../../config/load.js';
import { type Context, print } from '../context.js';
import { jsonText } from '../formatValue.js';
import { addSettingFlags, loadCliConfig, type SettingFlags } from '../settingFlags.js';
import { formatTable } from '../table.js';

const EXAMPLES = `
Examples:
  orlop config                                the settings a node would use here
  orlop config --config config/prod.yaml
  ORLOP_MEMORY=2gb orlop config --json

Precedence: flags, then environment variables (ORLOP_MAX_VALUE), then the file, then defaults.`;

function show(flags: SettingFlags & { readonly json?: boolean }, context: Context): void {
  const settings = formatSettings(loadCliConfig(flags, context).settings);
  if (flags.json) print(context, jsonText(settings));
  else
    print(context, formatTable(settings.map(({ name, value, origin }) => [name, value, origin])));
}

export function define(command: Command, context: Context): void {
  addSettingFlags(command)
    .description('Shows the effective value of each node setting and its origin.')
    .option('--json', 'print JSON')
    .addHelpText('after', EXAMPLES)
    .action((flags: SettingFlags) => show(flags, context));
}
