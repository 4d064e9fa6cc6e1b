/** Parses a YAML file against a schema, with errors that give the line but never quote a value. */
import type * as Yaml from 'yaml';
import { z } from 'zod';
import { InputError } from '../base/errors.js';
import { errorOf } from '../base/problems.js';
import { didYouMean } from '../base/suggestion.js';
import { STRINGS_ONLY, spaceHint, yaml } from '../config/layers.js';
import { FOREIGN_NAME, FOREIGN_NAME_RULE } from './names.js';

/** A mapping that rejects unknown keys, because a misspelled rule would silently not apply. */
export function mapping<Shape extends z.ZodRawShape>(shape: Shape) {
  const names = Object.keys(shape);
  const expected = `expected a mapping with the keys ${names.join(', ')}`;
  return z.strictObject(shape, {
    error: (issue) => {
      if (issue.code !== 'unrecognized_keys') return expected;
      return `unknown key${didYouMean(issue.keys[0] ?? '', names)}; ${expected}`;
    },
  });
}

export function list<Item extends z.ZodType>(item: Item) {
  return z.array(item, { error: 'must be a list, such as [a, b]' });
}

/** A mapping from names to values, as a `Map`, in which `constructor` is an ordinary name. */
export function byName<Value extends z.ZodType>(value: Value, pattern = FOREIGN_NAME) {
  const error = ({ code }: { code?: string }): string =>
    code === 'invalid_key' ? FOREIGN_NAME_RULE : 'must be a mapping of names';
  return z
    .record(z.string().regex(pattern), value, { error })
    .nullish()
    .transform((entries) => new Map(Object.entries(entries ?? {}) as [string, z.output<Value>][]));
}

/** The offset of the deepest key or list item on `path` that exists. */
function offsetOf(document: Yaml.Document, path: readonly PropertyKey[]): number {
  const { isMap, isSeq, isNode } = yaml();
  let node: unknown = document.contents;
  let offset = 0;
  for (const step of path) {
    const pair = isMap(node) ? node.items.find(({ key }) => String(key) === step) : undefined;
    node = isSeq(node) ? node.items[Number(step)] : pair?.value;
    const marker = pair?.key ?? node;
    if (isNode(marker)) offset = marker.range?.[0] ?? offset;
  }
  return offset;
}

const lineAt = (text: string, offset: number): number => text.slice(0, offset).split('\n').length;

/** Keeps comments, for editing. `file` is for messages. Throws `InputError`. */
export function parseYamlDocument(text: string, file: string): Yaml.Document {
  const document = yaml().parseDocument(text, STRINGS_ONLY);
  const [error] = document.errors;
  if (error === undefined) return document;
  const problem = error.code.toLowerCase().replaceAll('_', ' ');
  throw new InputError(
    `${file}, line ${lineAt(text, error.pos[0])}: invalid YAML (${problem}${spaceHint(text)}). ` +
      'Check the indentation, and quote text that contains a colon.',
  );
}

function contentsOf(document: Yaml.Document, file: string): unknown {
  try {
    return document.toJS();
  } catch {
    throw new InputError(`${file}: unresolved alias. Quote values that start with *.`);
  }
}

/** Throws `InputError`. An empty file is an error, because it may be a failed copy. */
export function parseYamlFile<Value>(text: string, file: string, schema: z.ZodType<Value>): Value {
  const document = parseYamlDocument(text, file);
  const contents = contentsOf(document, file);
  if (contents === null || contents === undefined)
    throw new InputError(`${file}, line 1: the file is empty. If that is intended, write {}.`);
  const result = schema.safeParse(contents);
  if (result.success) return result.data;
  const problems = result.error.issues.map((issue) => {
    const where = issue.path.filter((step) => typeof step === 'string').join('.');
    const unknownKey = issue.code === 'unrecognized_keys' ? issue.keys.slice(0, 1) : [];
    const line = lineAt(text, offsetOf(document, [...issue.path, ...unknownKey]));
    return `${file}, line ${line}: ${where && `${where}: `}${issue.message}`;
  });
  throw errorOf(problems);
}
