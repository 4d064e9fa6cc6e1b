/** Exposes the settings table as command-line flags. */
import { type Command, Help, Option } from 'commander';
import type { Flags } from '../config/layers.js';
import { environmentVariable, toCamelCase } from '../config/layers.js';
import { formatSettings, type LoadedConfig, loadConfig } from '../config/load.js';
import { getSetting, SETTING_NAMES, type SettingName } from '../config/settings.js';
import type { Context } from './context.js';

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

export function addSettingFlags(command: Command): Command {
  for (const name of SETTING_NAMES) {
    const { placeholder, isSwitch, isRepeatable } = getSetting(name);
    const option = new Option(`--${name} ${isSwitch ? `[${placeholder}]` : `<${placeholder}>`}`);
    if (isRepeatable)
      option.argParser((value, before?: string) => (before ? `${before},${value}` : value));
    command.addOption(isSwitch ? option.preset('true') : option);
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
  return command.option('--config <file>', 'YAML configuration file [ORLOP_CONFIG]');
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
export function loadCliConfig(options: SettingFlags, context: Context): LoadedConfig {
  const flags = extractSettings(options);
  const { environment } = context;
  return loadConfig({ flags: flags as Flags, environment, file: options.config });
}
