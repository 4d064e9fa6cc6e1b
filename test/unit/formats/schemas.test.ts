/**
 * Clients are generated from the gRPC, Thrift and OpenAPI schemas, so a schema may only grow.
 * `schemas/NAME.txt` has a line for each definition that has been published.
 */
import { appendFileSync, readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { packageFile } from '../../../src/base/packageRoot.js';
import { loadSchema } from '../../../src/server/grpc/schema.js';
import { OPENAPI_REPLY } from '../../../src/server/http/openApi/document.js';

const PROSE = ['description', 'summary'];

const isNested = (value: unknown): value is object => typeof value === 'object' && value !== null;

/** One line for the scalar fields of each object, and one for each scalar in a list. */
function definitionsIn(value: unknown, path: string): string[] {
  if (!isNested(value)) return [`${path} has ${JSON.stringify(value)}`];
  if (Array.isArray(value)) {
    return value.flatMap((item, at) =>
      definitionsIn(item, isNested(item) ? `${path}.${'name' in item ? item.name : at}` : path),
    );
  }
  const entries = Object.entries(value);
  const scalars = entries.filter(([name, it]) => !isNested(it) && !PROSE.includes(name));
  const nested = entries.filter(([, it]) => isNested(it));
  const own = `${path} ${JSON.stringify(Object.fromEntries(scalars))}`;
  return [
    ...(scalars.length > 0 || nested.length === 0 ? [own] : []),
    ...nested.flatMap(([name, it]) => definitionsIn(it, `${path}.${name}`)),
  ];
}

function grpcDefinitions(): string[] {
  const root = loadSchema();
  // An enum may gain values, so each gets its own line.
  const json = JSON.stringify(root.lookup('orlop.v1')?.toJSON().nested, (name, value) =>
    name === 'values' ? Object.entries(value).map((entry) => entry.join(' = ')) : value,
  );
  return definitionsIn(JSON.parse(json), 'v1');
}

/** Each line of the IDL, after the lines that opened its blocks. */
function thriftDefinitions(): string[] {
  const text = readFileSync(packageFile('schemas', 'thrift', 'orlop.thrift'), 'utf8');
  const blocks: string[] = [];
  return (text.replace(/\/\*[\s\S]*?\*\/|\/\/.*/g, '').match(/\S.*\S|\S/g) ?? []).flatMap(
    (line) => {
      if (/[{(]$/.test(line)) blocks.push(line);
      const definition = [...new Set([...blocks, line])].join(' ');
      if (/^[})]/.test(line)) blocks.pop();
      return /[{(}]$/.test(line) ? [] : [definition];
    },
  );
}

function httpDefinitions(): string[] {
  const { paths, components } = JSON.parse(Buffer.from(OPENAPI_REPLY.body ?? '').toString());
  return Object.entries({ ...paths, ...components }).flatMap(([name, it]) =>
    definitionsIn(it, name),
  );
}

test.each([
  ['grpc', grpcDefinitions],
  ['thrift', thriftDefinitions],
  ['http', httpDefinitions],
])('the %s schema keeps every published definition', (name, read) => {
  const file = new URL(`schemas/${name}.txt`, import.meta.url);
  const load = (): string[] => readFileSync(file, 'utf8').match(/.+/g) ?? [];
  const without = (all: string[], some: string[]) => all.filter((line) => !some.includes(line));
  const current = read();
  if (process.env.GOLDEN === 'add')
    for (const line of without(current, load())) appendFileSync(file, `${line}\n`);
  expect(without(load(), current), 'changed or removed').toEqual([]);
  expect(without(current, load()), 'new: run with GOLDEN=add').toEqual([]);
});
