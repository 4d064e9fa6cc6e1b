/** Exposes the settings table as command-line flags. */
import { Help, Option } from 'commander';
import type { Flags } from '../config/layers.js';
import { environmentVariable, toCamelCase } from '../config/layers.js';
import { formatSettings, type LoadedConfig, loadConfig } from '../config/load.js';
import { getSetting, SETTING_NAMES, SETTING_TOPICS, type SettingName } from '../config/settings.js';
import type { Rule } from '../config/validation.js';
import type { CliCommand, Shell } from './context.js';

/** Parsed flags of `serve`, `dev` and `config`: one per setting, plus `config`. */
export type SettingFlags = Readonly<Record<string, string | undefined>>;

/** The formatted default of every setting, by name. */
function formatDefaults(): ReadonlyMap<string, string> {
  const { settings } = loadConfig({ flags: {}, environment: {} });
  return new Map(formatSettings(settings).map(({ name, value }) => [name, value]));
}

/** A setting's help, its default (unless the help describes it) and its environment variable. */
function settingHelp(name: SettingName, defaults: ReadonlyMap<string, string>): string {
  const { help } = getSetting(name);
  const defaultText = defaults.get(name);
  const omitDefault = !defaultText || help.includes('by default');
  return `${help}${omitDefault ? '' : ` (default: ${defaultText})`} [${environmentVariable(name)}]`;
}

/** A second file of users or rules, or a second issuer, is meant to add to the first. */
function isMistakenForList(name: SettingName): boolean {
  const { placeholder, isRepeatable } = getSetting(name);
  return !isRepeatable && (placeholder === 'file' || name.startsWith('jwt-'));
}

function settingOption(name: SettingName): Option {
  const { placeholder, isSwitch, isRepeatable } = getSetting(name);
  const option = new Option(`--${name} ${isSwitch ? `[${placeholder}]` : `<${placeholder}>`}`);
  if (isRepeatable)
    option.argParser((value, before?: string) =>
      before === undefined ? value : `${before},${value}`,
    );
  return isSwitch ? option.preset('true') : option;
}

export function addSettingFlags(command: CliCommand): CliCommand {
  // Added first, so that the help shows the command's own flags before the topics.
  command.option('--config <file>', 'YAML configuration file [ORLOP_CONFIG]');
  for (const { title, names } of SETTING_TOPICS) {
    for (const name of names) {
      const option = settingOption(name).helpGroup(`${title}:`);
      if (isMistakenForList(name)) command.addOption(option);
      else command.addOverridableOption(option);
    }
  }
  // Computed lazily, because only the help needs them.
  let defaults: ReadonlyMap<string, string> | undefined;
  command.configureHelp({
    ...command.configureHelp(),
    optionDescription: (option) => {
      const name = SETTING_NAMES.find((setting) => setting === option.name());
      if (name === undefined) return new Help().optionDescription(option);
      defaults ??= formatDefaults();
      return settingHelp(name, defaults);
    },
  });
  return command;
}

/** Extracts the settings from parsed flags, keyed by setting name. */
export function extractSettings(options: SettingFlags): Record<string, string> {
  const flags: Record<string, string> = {};
  for (const name of SETTING_NAMES) {
    // Commander stores `--max-value` as `maxValue`.
    const value = options[toCamelCase(name)];
    if (value !== undefined) flags[name] = value;
  }
  return flags;
}

/** Loads the configuration from flags, environment and file. Throws `InputError`. */
export function loadCliConfig(
  { flags, environment }: Shell<SettingFlags>,
  rules: readonly Rule[] = [],
): LoadedConfig {
  const file = flags.config;
  return loadConfig({ flags: extractSettings(flags) as Flags, environment, file, rules });
}
