/**
 * Configuration layers: the raw settings given by flags, environment variables and a YAML file.
 * Each layer adds unknown names to `problems`. Values are validated when the layers are resolved.
 */

import { createRequire } from 'node:module';
import type * as Yaml from 'yaml';
import { InputError, messageOf } from '../base/errors.js';
import { didYouMean } from '../base/suggestion.js';
import type { Origin } from './config.js';
import { NONE } from './fields.js';
import { readFile } from './readFile.js';
import {
  getSetting,
  isOffByDefault,
  SETTING_NAMES,
  type SettingName,
  type Values,
} from './settings.js';
import { type Environment, expandVariables } from './variables.js';

/** A setting's value before validation. */
export interface RawSetting {
  readonly value: unknown;
  readonly origin: Origin;
  /** The reason why the value is unusable. It is reported only if no other layer overrides it. */
  readonly problem?: string;
  /** The source names the setting, but gives it no value. */
  readonly isEmpty?: true;
}

/** The settings given by one source, by name. */
export type Layer = ReadonlyMap<string, RawSetting>;

/**
 * The settings of `upper`, and the others of `lower`. An empty one overrides nothing, and gives way
 * to the other form of a secret. It stays as a problem only if it would turn something off.
 */
export function mergeLayers(lower: Layer, upper: Layer): Layer {
  const given = [...lower, ...upper].filter(([, { isEmpty }]) => !isEmpty);
  const stemOf = (name: string): string => name.replace(/-file$/, '');
  const isMissed = ([name]: readonly [string, RawSetting]): boolean =>
    isOffByDefault(name as SettingName) && !given.some(([it]) => stemOf(it) === stemOf(name));
  return new Map([...[...lower, ...upper].filter(isMissed), ...given]);
}

function emptySetting(origin: Origin, advice: string): RawSetting {
  return { value: undefined, origin, isEmpty: true, problem: `has no value; ${advice}` };
}

type CamelCase<Name extends string> = Name extends `${infer First}-${infer Rest}`
  ? `${First}${Capitalize<CamelCase<Rest>>}`
  : Name;

/**
 * Raw values by setting name, as `max-value` or `maxValue`. A numeric setting also takes a number:
 * bytes for a size, milliseconds for a duration.
 */
export type Flags = {
  readonly [Name in SettingName as Name | CamelCase<Name>]?:
    | string
    | Extract<Values[Name], number | boolean>
    | undefined;
};

/** `maxValue` for `max-value`. */
export function toCamelCase(name: string): string {
  return name.replace(/-(\w)/g, (_, letter: string) => letter.toUpperCase());
}

/** Settings from the command line or a calling program. */
export function flagLayer(flags: Flags, problems: string[]): Layer {
  const layer = new Map<string, RawSetting>();
  for (const [key, value] of Object.entries(flags)) {
    const name = SETTING_NAMES.find((known) => known === key || toCamelCase(known) === key);
    // Programmatic callers can pass keys that the type checker did not see.
    if (name === undefined) {
      const names = /[A-Z]/.test(key) ? SETTING_NAMES.map(toCamelCase) : SETTING_NAMES;
      problems.push(`unknown setting "${key}"${didYouMean(key, names)}`);
      continue;
    }
    if (value === undefined) continue;
    if (layer.has(name)) problems.push(`set ${name} or ${toCamelCase(name)}, not both`);
    layer.set(name, { value, origin: { kind: 'flag', label: `flag --${name}` } });
  }
  return layer;
}

const PREFIX = 'ORLOP_';

/** `ORLOP_` variables that are not node settings. */
const NON_SETTINGS = new Set([
  'ORLOP_URL',
  'ORLOP_CLIENT_AUTH_TOKEN_FILE',
  'ORLOP_CONFIG',
  'ORLOP_FAULT_INJECTION',
  'ORLOP_LOCK_TOKEN',
]);
const NON_SETTING_PREFIXES = ['ORLOP_TEST_', 'ORLOP_BENCH_', 'ORLOP_CLIENT_TLS_'];

/**
 * Kubernetes describes each service of a namespace, and Docker each linked container, in variables
 * that start with its name, such as `orlop` or `orlop-client`. Two of the forms can also be
 * settings or misspellings of one (`ORLOP_GOSSIP_PORT`, `ORLOP_NAME`), so their values decide.
 */
const SERVICE_LINKS: readonly (readonly [name: RegExp, value?: RegExp])[] = [
  [/_SERVICE_(HOST|PORT(_.+)?)$/],
  [/_PORT_\d+_(TCP|UDP|SCTP)(_(ADDR|PORT|PROTO|(PORT_)?(START|END)))?$/],
  [/_PORT$/, /^(tcp|udp|sctp):\/\//],
  [/_NAME$/, /^\/[^/]+\/[^/]+$/],
  [/_ENV_./],
];

function isServiceLink(name: string, value: string): boolean {
  return SERVICE_LINKS.some(([names, values]) => names.test(name) && (values?.test(value) ?? true));
}

/** The environment variable for a setting: `ORLOP_MAX_VALUE` for `max-value`. */
export function environmentVariable(name: string): string {
  return PREFIX + name.toUpperCase().replaceAll('-', '_');
}

function isSettingVariable(name: string, value: string): boolean {
  if (!name.startsWith(PREFIX) || NON_SETTINGS.has(name)) return false;
  if (NON_SETTING_PREFIXES.some((prefix) => name.startsWith(prefix))) return false;
  return !isServiceLink(name, value);
}

export function environmentLayer(environment: Environment, problems: string[]): Layer {
  const names = new Map(SETTING_NAMES.map((name) => [environmentVariable(name), name]));
  const layer = new Map<string, RawSetting>();
  for (const [variable, value] of Object.entries(environment)) {
    if (value === undefined || !isSettingVariable(variable, value)) continue;
    const name = names.get(variable);
    if (name === undefined) {
      if (value === '') continue;
      const hint = didYouMean(variable, [...names.keys(), ...NON_SETTINGS]);
      problems.push(`unknown environment variable ${variable}${hint}`);
      continue;
    }
    const origin = { kind: 'environment', label: `environment ${variable}` } as const;
    layer.set(
      name,
      value === '' ? emptySetting(origin, 'give one, or unset it') : { value, origin },
    );
  }
  return layer;
}

/** Loaded lazily, because the package has about seventy modules. */
export const yaml = (): typeof Yaml => createRequire(import.meta.url)('yaml');

/** Parses every scalar except `null` as a string, so that the token 007 does not become 7. */
export const STRINGS_ONLY: Yaml.SchemaOptions = { schema: 'failsafe', customTags: ['null'] };

/** Text from a web page may have no-break spaces, which look right and are no spaces to YAML. */
export function spaceHint(text: string): string {
  const line = text.split('\n').findIndex((it) => it.includes('\u00a0')) + 1;
  return line === 0 ? '' : `; line ${line} has a no-break space`;
}

/** The parser's own message quotes the source, which may hold a secret. */
function describeYamlError(error: unknown): string {
  if (!(error instanceof yaml().YAMLError))
    return 'unresolved alias; quote values that start with *';
  const problem = error.code.toLowerCase().replaceAll('_', ' ');
  const [start] = error.linePos ?? [];
  return start === undefined ? problem : `${problem} at line ${start.line}, column ${start.col}`;
}

function parseYaml(text: string, path: string): Readonly<Record<string, unknown>> {
  // It may be a failed copy, and the node would start without its login or its data.
  if (text.trim() === '')
    throw new InputError(`the configuration file ${path} is empty. If that is intended, write {}.`);
  let content: unknown;
  try {
    // Warnings are off because they quote the source too.
    content = yaml().parse(text, { ...STRINGS_ONLY, logLevel: 'error' });
  } catch (error) {
    const reason = describeYamlError(error);
    throw new InputError(
      `the configuration file ${path} is not valid YAML: ${reason}${spaceHint(text)}`,
    );
  }
  if (content === null || content === undefined) return {};
  if (typeof content === 'object' && !Array.isArray(content)) {
    return content as Readonly<Record<string, unknown>>;
  }
  throw new InputError(`the configuration file ${path} must be a mapping of "name: value" lines`);
}

/** Without a space after its colon, a secret becomes part of a key, and a reload logs the error. */
function describeKey(key: string, index: number): string {
  return /^[\w-]{1,30}$/.test(key) ? `"${key}"` : `number ${index + 1}`;
}

/** The text that a flag would have for a YAML list. Throws `InputError`. */
function joinList(items: readonly unknown[], environment: Environment): string {
  const texts = items.map((it) => (typeof it === 'string' ? expandVariables(it, environment) : ''));
  const at = texts.findIndex((text) => text.trim() === '');
  if (at >= 0) throw new InputError(`item ${at + 1} of the list is empty, or is not text`);
  return texts.map((text) => text.trim()).join();
}

function fileSetting(name: SettingName, given: unknown, origin: Origin, environment: Environment) {
  if (given === null)
    return emptySetting(origin, 'remove the line, or quote a value that starts with # or &');
  const { isRepeatable, schema } = getSetting(name);
  try {
    if (typeof given === 'string') return { value: expandVariables(given, environment), origin };
    if (!Array.isArray(given) || !isRepeatable) return { value: given, origin };
    if (given.length > 0) return { value: joinList(given, environment), origin };
    const { success, data } = schema.safeParse(NONE);
    // A list of names would take the word for one of them.
    return success && data !== NONE
      ? { value: NONE, origin }
      : emptySetting(origin, 'remove the line');
  } catch (error) {
    return { value: undefined, origin, problem: messageOf(error) };
  }
}

/** Throws `InputError` if the file cannot be read or parsed. */
export function fileLayer(path: string, environment: Environment, problems: string[]): Layer {
  const layer = new Map<string, RawSetting>();
  const origin = { kind: 'file', label: `file ${path}` } as const;
  const entries = Object.entries(parseYaml(readFile(path, 'configuration file'), path));
  for (const [index, [key, value]] of entries.entries()) {
    if (!SETTING_NAMES.some((name) => name === key)) {
      const hint = didYouMean(key, SETTING_NAMES);
      problems.push(`unknown key ${describeKey(key, index)} in ${path}${hint}`);
    } else layer.set(key, fileSetting(key as SettingName, value, origin, environment));
  }
  return layer;
}
