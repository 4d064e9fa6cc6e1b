/**
 * Building blocks of the settings table: the row type, and schemas for the value types. Each schema
 * accepts text, as given by flags, the environment or a YAML file, and yields the base unit.
 * A program may also pass a number in that unit.
 */
import { z } from 'zod';
import { DATABASES_RULE, parseDatabases } from '../base/databases.js';
import {
  formatDuration,
  formatDurationExactly,
  parseDuration,
  parseDurationWithUnit,
} from '../base/durations.js';
import { messageOf } from '../base/errors.js';
import { formatSize, formatSizeExactly, parseSize } from '../base/sizes.js';
import type { MemoryPlan } from './processBudget.js';
import { expandHome } from './readFile.js';

/** One row of the settings table. */
export interface Setting<Value> {
  /** Parses and validates the raw value. */
  readonly schema: z.ZodType<Value>;
  /** The default, which may follow from the machine and the settings that take memory. */
  readonly defaultValue: Value | ((plan: MemoryPlan) => Value);
  /** Formats a value other than undefined the way a user would write it. */
  readonly format: (value: Value) => string;
  /** The argument name shown in the help. */
  readonly placeholder: string;
  readonly help: string;
  /** The value is masked in all output. */
  readonly secret?: true;
  /**
   * A running node can change it, unlike the others, which need a restart. Its value must reach
   * the server threads in `Limits`, or be applied in `node/runningNode.ts`.
   */
  readonly isDynamic?: true;
  /** The flag may be given without a value, which means `true`. */
  readonly isSwitch?: true;
  /** It has several values, separated by commas. They may also be a YAML list, or several flags. */
  readonly isRepeatable?: true;
}

/** The validated values of some rows, by name. */
export type ValuesOf<Rows> = {
  readonly [Name in keyof Rows]: Rows[Name] extends Setting<infer Value> ? Value : never;
};

type Row<Value, Default> = Omit<Partial<Setting<Value>>, 'schema' | 'defaultValue'> &
  Partial<Pick<Setting<Default>, 'defaultValue'>> & { readonly help: string };

const trimmed = (raw: unknown): unknown => (typeof raw === 'string' ? raw.trim() : raw);
const lowerCase = (raw: unknown): unknown => (typeof raw === 'string' ? raw.toLowerCase() : raw);

/**
 * Without a `defaultValue`, the setting is optional. The default `format` is `String`. White space
 * around a value is ignored, such as the newline of a secret that came from a file.
 */
export function setting<Value, const Default extends Value | undefined = undefined>(
  field: z.ZodType<Value>,
  placeholder: string,
  row: Row<NoInfer<Value>, Default>,
) {
  const schema: z.ZodType<Value> = z.preprocess(trimmed, field);
  return { schema, placeholder, format: String, ...row } as Setting<Value | Default>;
}

/** Defines the settings of a quantity, which range from `min` to `max`. */
function rangeSetting(field: typeof sizeField, placeholder: string, format: Format) {
  return <Default extends number | undefined = undefined>(
    min: number,
    max: number,
    row: Row<number, Default>,
  ) => setting<number, Default>(field(min, max), placeholder, { format, ...row });
}

export const integerSetting = rangeSetting(integerField, 'number', String);
export const sizeSetting = rangeSetting(sizeField, 'size', formatSizeExactly);
export const durationSetting = rangeSetting(durationField, 'time', formatDurationExactly);

export const pathField = textField(/\S/, 'must be a path').transform(expandHome);

export function fileSetting(help: string): Setting<string | undefined> {
  return setting(pathField, 'file', { help });
}

type Format = (value: number) => string;
type Parse = (text: string | number) => number;

function rangeField(parse: Parse, format: Format, min: number, max: number) {
  const isSingle = (raw: unknown): boolean => typeof raw === 'string' || typeof raw === 'number';
  const single = z.custom<string | number>(isSingle, { error: 'must be a single value' });
  return single.transform((text, context) => {
    try {
      const value = parse(text);
      if (value >= min && value <= max) return value;
      const range = `must be from ${format(min)} to ${format(max)}`;
      context.addIssue({ code: 'custom', message: `${range}, got ${text}` });
    } catch (error) {
      context.addIssue({ code: 'custom', message: messageOf(error) });
    }
    return z.NEVER;
  });
}

function parseInteger(text: string | number): number {
  if (/^\s*\d{1,15}\s*$/.test(String(text))) return Number(text);
  throw new Error(`"${text}" is not an integer`);
}

/** A size from `min` to `max` bytes. */
export function sizeField(min: number, max: number) {
  return rangeField(parseSize, formatSize, min, max);
}

const TIER = /^ssd:(.+)$/i;

/** A tier such as `ssd:10gb`, from `min` to `max` bytes. */
export function tierField(min: number, max: number) {
  const parse: Parse = (text) => {
    const size = TIER.exec(String(text))?.[1];
    if (size !== undefined) return parseSize(size);
    throw new Error(`"${text}" is not a tier: expected a value like ssd:10gb`);
  };
  return rangeField(parse, (bytes) => `ssd:${formatSize(bytes)}`, min, max);
}

export function durationField(minMs: number, maxMs: number) {
  const parse: Parse = (text) =>
    typeof text === 'number' ? parseDuration(text) : parseDurationWithUnit(text);
  return rangeField(parse, formatDuration, minMs, maxMs);
}

export function integerField(min: number, max: number) {
  return rangeField(parseInteger, String, min, max);
}

export function booleanField() {
  const values = z.literal([true, false, 'true', 'false'], { error: 'must be true or false' });
  return z.preprocess(lowerCase, values).transform((value) => String(value) === 'true');
}

export function choiceField<const Words extends readonly [string, ...string[]]>(words: Words) {
  return z.preprocess(lowerCase, z.enum(words, { error: `must be one of ${words.join(', ')}` }));
}

/** A list of databases, such as `0,2`, as a mask. Empty text is the empty list. */
export function databasesField() {
  return z.unknown().transform((raw, context) => {
    const mask = parseDatabases(String(raw));
    if (mask !== undefined) return mask;
    context.addIssue({ code: 'custom', message: `must be ${DATABASES_RULE}` });
    return z.NEVER;
  });
}

/** Text matching `pattern`. `message` must not echo the input, which may be a secret. */
export function textField(pattern: RegExp, message: string) {
  return z.string({ error: message }).regex(pattern, message);
}

/** Text that passes `isValid`. As with `textField`, `message` must not echo the input. */
export function checkedText(isValid: (text: string) => unknown, message: string) {
  return textField(/\S/, message).refine(isValid, message);
}

/** An HTTP URL that `orlop config` may show, since it has no part that may hold a secret. */
export const httpUrlField = checkedText(
  (text) => /^https?:\/\/[^@?#]+$/.test(text) && URL.canParse(text),
  'must be an http:// or https:// URL without credentials or a query',
);

export const NONE = 'none';

/** Also accepts `none`, with which a setting that a lower layer gives is switched off. */
export function orNone<Value>(schema: z.ZodType<Value>) {
  return z.preprocess((raw) => (lowerCase(raw) === NONE ? undefined : raw), schema.optional());
}
