/**
 * The settings of a running node. A dynamic setting has the value that was set at run time, or else
 * that of the configuration as it was last loaded. The others keep the values of the start.
 *
 * A store cannot gain arenas while it runs, so its memory has a maximum. If more is requested, the
 * node has that maximum until it restarts.
 */
import { isDeepStrictEqual } from 'node:util';
import { InputError } from '../base/errors.js';
import { formatSize, formatSizeExactly, parseSize } from '../base/sizes.js';
import { didYouMean } from '../base/suggestion.js';
import type { Config, Origin } from './config.js';
import { NONE } from './fields.js';
import { configOf, type EffectiveSetting, formatValue, validate } from './load.js';
import { getSetting, SETTING_NAMES, type SettingName } from './settings.js';

/** Values by name, as a flag would have them. Null returns to the configured value. */
export type SettingsChange = Readonly<Record<string, string | number | null>>;

/** The longest name and value in a change. Errors quote them. */
export const MAX_SETTING_NAME = 64;
export const MAX_SETTING_TEXT = 4096;

const RUN_TIME: Origin = { kind: 'runtime', label: 'run time' };

/** Secrets that the node itself reads again from their files. */
const WATCHED_SECRETS: readonly SettingName[] = ['cluster-key', 'remote-key', 'consul-token'];

/** The dynamic settings that protect data. None may return to its default unnoticed. */
export const SAFETY_SETTINGS: readonly SettingName[] = ['consistency', 'fsync', 'quota'];

const isDynamic = (name: SettingName): boolean => getSetting(name).isDynamic === true;

export const DYNAMIC_SETTINGS = SETTING_NAMES.filter(isDynamic);

/** Throws `InputError`. */
export function parseSettingName(text: string): SettingName {
  const name = SETTING_NAMES.find((known) => known === text);
  if (name !== undefined) return name;
  throw new InputError(`unknown setting "${text}"${didYouMean(text, SETTING_NAMES)}`);
}

/** Checks each value by itself, which needs no node. Throws `InputError`. */
export function parseChange(change: SettingsChange): Map<SettingName, EffectiveSetting | null> {
  const entries = Object.entries(change).map(([text, value]) => {
    const name = parseSettingName(text);
    if (!isDynamic(name)) throw new InputError(`${name} cannot change without a restart`);
    return [name, value === null ? null : validate(name, { value, origin: RUN_TIME })] as const;
  });
  if (entries.length === 0) throw new InputError('no setting is given');
  return new Map(entries);
}

const settingsOf = ({ settings }: Config) => settings as readonly EffectiveSetting[];

const isFromRunTime = ({ origin }: EffectiveSetting): boolean => origin.kind === 'runtime';

/** The text that `parseChange` turns into the setting again. */
const textOf = (setting: EffectiveSetting): string =>
  setting.value === undefined ? NONE : formatValue(setting);

const textsOf = (settings: readonly EffectiveSetting[]): Record<string, string> =>
  Object.fromEntries(settings.map((setting) => [setting.name, textOf(setting)]));

/** Nodes compare this text, so it must stay as release 0.2.0 writes it. */
const sharedSize = (bytes: number): string =>
  parseSize(formatSize(bytes)) === bytes ? formatSize(bytes) : `${bytes}b`;

/** Throws `InputError` if the settings do not fit each other. */
function withSettings(config: Config, settings: readonly EffectiveSetting[]): Config {
  const before = configOf(settingsOf(config), config.budget.limitBytes);
  const after = configOf(settings, config.budget.limitBytes);
  // The other fields stay: the program that started the node may have replaced some.
  const changed = (Object.keys({ ...before, ...after }) as (keyof Config)[])
    .filter((field) => !isDeepStrictEqual(before[field], after[field]))
    .map((field) => [field, after[field]]);
  return { ...config, ...Object.fromEntries(changed) };
}

function withMemoryAtMost(config: Config, value: number): Config {
  if (config.memoryBytes <= value) return config;
  const settings = settingsOf(config).map((it) => (it.name === 'memory' ? { ...it, value } : it));
  return withSettings(config, settings);
}

/** Immutable, so that a change can be checked completely before it is applied. */
export class RunningSettings {
  /** The values in effect. */
  readonly config: Config;
  /** The same object as `config`, unless it has more memory than the running store can have. */
  readonly requested: Config;
  readonly #maxMemoryBytes: number;
  readonly #loaded: Config;
  /** The values from run time that the data directory has. */
  readonly #saved: readonly EffectiveSetting[];

  constructor(
    requested: Config,
    maxMemoryBytes = Number.POSITIVE_INFINITY,
    loaded = requested.configured ?? requested,
    saved: readonly EffectiveSetting[] = settingsOf(requested).filter(isFromRunTime),
  ) {
    this.config = withMemoryAtMost(requested, maxMemoryBytes);
    this.requested = requested;
    this.#maxMemoryBytes = maxMemoryBytes;
    this.#loaded = loaded;
    this.#saved = saved;
  }

  /** The values from run time, as `withChange` takes them. */
  get overrides(): Record<string, string> {
    return textsOf(settingsOf(this.requested).filter(isFromRunTime));
  }

  /** Whether the data directory has exactly the `overrides`. */
  get isSaved(): boolean {
    return isDeepStrictEqual(this.overrides, textsOf(this.#saved));
  }

  /** Whether a restart would give the setting its requested value. */
  survivesRestart(name: SettingName): boolean {
    return this.#afterRestart(name).value === find(this.requested, name).value;
  }

  /** The settings once their `overrides` have been saved. */
  asSaved(): RunningSettings {
    return new RunningSettings(this.requested, this.#maxMemoryBytes, this.#loaded);
  }

  /** The configuration as it was last loaded. */
  get configured(): Config {
    return this.#loaded;
  }

  /** Throws `InputError`. */
  withChange(change: SettingsChange): RunningSettings {
    const parsed = parseChange(change);
    return this.#with(this.#loaded, (current) =>
      parsed.has(current.name) ? (parsed.get(current.name) ?? undefined) : current,
    );
  }

  /**
   * Throws `InputError` if the new dynamic settings do not fit those that need a restart, or if a
   * safety setting has gone from the file, as it has from one that is still being written.
   */
  withReloaded(loaded: Config): RunningSettings {
    // A return of `memory` to its default could evict most keys.
    for (const name of [...SAFETY_SETTINGS, 'memory'] as const) {
      const { origin, value } = find(loaded, name);
      const before = find(this.#loaded, name);
      if (origin.kind !== 'default' || before.origin.kind === 'default' || value === before.value)
        continue;
      throw new InputError(
        `${name} is no longer in the file, which may be incomplete. To return to the default, ` +
          `write ${name}: "${formatValue(find(loaded, name)) || NONE}".`,
      );
    }
    return this.#with(loaded, (current) =>
      isDynamic(current.name) && !isFromRunTime(current) ? undefined : current,
    );
  }

  /** A setting for which `choose` returns undefined is taken from `loaded`. */
  #with(
    loaded: Config,
    choose: (current: EffectiveSetting) => EffectiveSetting | undefined,
  ): RunningSettings {
    const settings = settingsOf(this.requested).map((it) => choose(it) ?? find(loaded, it.name));
    const requested = withSettings(this.requested, settings);
    return new RunningSettings(requested, this.#maxMemoryBytes, loaded, this.#saved);
  }

  /** The settings whose requested values differ from those in `before`, with the new values. */
  changesSince(before: RunningSettings): Record<string, string> {
    const changed = settingsOf(this.requested).filter(
      ({ name, value }) => value !== find(before.requested, name).value,
    );
    return Object.fromEntries(changed.map((setting) => [setting.name, formatValue(setting)]));
  }

  /** Says why the node has less memory than was requested, and how it gets the rest. */
  get shortfall(): string | undefined {
    if (this.config === this.requested) return undefined;
    const size = formatSizeExactly(this.requested.memoryBytes);
    const wayOut = this.survivesRestart('memory') ? `for ${size}` : `with --memory ${size}`;
    return (
      `memory is now ${formatSizeExactly(this.config.memoryBytes)}, the most that this node has ` +
      `reserved addresses for: restart it ${wayOut}`
    );
  }

  /** The values of the safety settings that a restart would change. */
  get unsaved(): Record<string, string> {
    return this.#safetySettingsUnlike((name) => this.#afterRestart(name));
  }

  /** The values of the safety settings that differ from the configured ones. */
  get unconfigured(): Record<string, string> {
    return this.#safetySettingsUnlike((name) => find(this.#loaded, name));
  }

  #safetySettingsUnlike(other: (name: SettingName) => EffectiveSetting): Record<string, string> {
    const differing = SAFETY_SETTINGS.map((name) => find(this.config, name)).filter(
      ({ name, value }) => value !== other(name).value,
    );
    return Object.fromEntries(differing.map((setting) => [setting.name, formatValue(setting)]));
  }

  #afterRestart(name: SettingName): EffectiveSetting {
    return this.#saved.find((setting) => setting.name === name) ?? find(this.#loaded, name);
  }

  /** The settings that all nodes must agree on. Equal meanings have equal texts. */
  get shared(): Record<string, string> {
    const { cluster, maxValueBytes, quotas = [] } = this.config;
    const quota = [...quotas]
      .sort((a, b) => a.database - b.database)
      .map(({ database, bytes, mode }) => `${database}=${sharedSize(bytes)}:${mode}`);
    return {
      consistency: cluster.consistency,
      'max-value': sharedSize(maxValueBytes),
      'notify-keyspace-events': this.config.keyspaceEvents || 'none',
      quota: quota.join(',') || 'none',
    };
  }

  /**
   * Secrets are masked. `configured` is present if the value is from run time, and `after_restart`
   * if a restart would change it.
   */
  describe() {
    return settingsOf(this.config).map((setting) => {
      const { name, origin } = setting;
      const restarted = this.#afterRestart(name);
      const isCurrent = restarted.value === setting.value || this.#isWatched(name);
      return {
        name,
        value: formatValue(setting),
        origin: origin.label,
        dynamic: isDynamic(name),
        ...(isFromRunTime(setting) && { configured: formatValue(find(this.#loaded, name)) }),
        ...(!isCurrent && { after_restart: formatValue(restarted) }),
        help: getSetting(name).help,
      };
    });
  }

  #isWatched(name: SettingName): boolean {
    return WATCHED_SECRETS.includes(name) && find(this.config, `${name}-file`).value !== undefined;
  }
}

function find(config: Config, name: string): EffectiveSetting {
  return settingsOf(config).find((setting) => setting.name === name) as EffectiveSetting;
}
