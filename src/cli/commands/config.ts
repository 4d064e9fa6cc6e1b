/** `orlop config`: prints or validates a configuration. Its subcommands talk to running nodes. */

import { type EffectiveSetting, formatSettings } from '../../config/load.js';
import { budgetWarning } from '../../config/processBudget.js';
import { withSavedSettings } from '../../config/savedSettings.js';
import { checkStoreFits } from '../../persistence/storeOptions.js';
import { loadCheckedConfig } from '../checkedConfig.js';
import { type CliCommand, printResult, type Shell, warn } from '../context.js';
import { defineNodeSettings } from '../nodeSettings.js';
import { addSettingFlags, loadCliConfig, type SettingFlags } from '../settingFlags.js';
import { formatTable } from '../table.js';

const EXAMPLES = `
Examples:
  orlop config                                the settings a node would use here
  orlop config --config examples/config/prod.yaml
  orlop config --check --config new.yaml      exits with 0 if valid, otherwise with 2
  ORLOP_MEMORY=2gb orlop config --json
  orlop config get fsync quota                the values on each running node
  orlop config set log-level debug            on all nodes
  orlop config set max-work 50000 --node a
  orlop config reset log-level                back to the configured value

Precedence: config set, flags, environment variables (ORLOP_MAX_VALUE), the file, defaults.`;

type ConfigFlags = SettingFlags & { readonly check?: boolean };

function check(shell: Shell<ConfigFlags>): void {
  const config = loadCheckedConfig(shell);
  checkStoreFits(config, config.threads);
  const warning = budgetWarning(config);
  if (warning !== undefined) warn(shell, warning);
  printResult(shell, { valid: true }, 'the configuration is valid');
}

function show(shell: Shell<ConfigFlags>): void {
  const settings = formatSettings(
    withSavedSettings(loadCliConfig(shell).config).settings as readonly EffectiveSetting[],
  );
  const rows = settings.map(({ name, value, origin }) => [name, value, origin]);
  printResult(shell, settings, formatTable(rows));
}

export function define(command: CliCommand): void {
  // The subcommands have flags of the same names, such as `--json` and `--auth-token`.
  command.parent?.enablePositionalOptions();
  defineNodeSettings(command.enablePositionalOptions());
  addSettingFlags(command)
    .description('Shows the effective value of each node setting and its origin.')
    .option('--check', 'only list all problems of the settings and of the files that they name')
    .option('--json', 'print JSON')
    .addHelpText('after', EXAMPLES)
    .handle((shell: Shell<ConfigFlags>) => (shell.flags.check ? check : show)(shell));
}
