/** The length of the specification, and that its vectors show all that a node sends. */
import ts from 'typescript';
import { describe, expect, it } from 'vitest';
import * as changes from '../../src/protocol/changes.js';
import { readMessage } from '../../src/protocol/pubsub.js';
import { firstResponse, type ResponseReader } from '../../src/protocol/responseReader.js';
import * as wire from '../../src/protocol/wire.js';
import { decodeTopology } from '../../src/topology/topologyCodec.js';
import { bytesOf, fieldOf, vectorsOf } from '../unit/protocol/support/vectors.js';
import { sourceAt } from './support/sources.js';
import { nodesOf } from './support/syntax.js';

const MAX_WORDS = 5800;
const BITS = [...Array(16).keys()];
const clientPage = sourceAt('docs/reference/wire.md').text;

/** The properties of all interfaces in a source file. */
function propertiesIn(path: string): string[] {
  const names = nodesOf(sourceAt(path))
    .filter(ts.isInterfaceDeclaration)
    .flatMap(({ members }) => members.map(({ name }) => name?.getText() ?? ''));
  expect(names).not.toEqual([]);
  return names;
}

/** The keys of an object, at any depth. */
function keysOf(value: unknown): string[] {
  if (typeof value !== 'object' || value === null) return [];
  return Object.entries(value).flatMap(([key, child]) => [key, ...keysOf(child)]);
}

function without<T>(all: readonly T[], present: readonly T[]): T[] {
  return all.filter((one) => !present.includes(one));
}

function constantsOf(module: object, pattern: RegExp): [string, number][] {
  return Object.entries(module).filter(([name]) => pattern.test(name));
}

function responses(opcode?: number): ResponseReader[] {
  const all = vectorsOf('response').map((vector) => firstResponse(bytesOf(vector)));
  return all.filter((response) => opcode === undefined || response.opcode === opcode);
}

describe('the page for the authors of clients', () => {
  it(`has at most ${MAX_WORDS} words`, () => {
    expect(clientPage.match(/\S+/g)?.length).toBeLessThanOrEqual(MAX_WORDS);
  });

  it('says nothing about what nodes send to each other', () => {
    const terms = /\b(peers?|between nodes|gossip|raft|merge|tombstones?|topology)\b/gi;
    expect(clientPage.match(terms)).toBeNull();
  });
});

describe('the vectors and the specification have', () => {
  it('every flag of a response', () => {
    const flags = constantsOf(wire, /^RESPONSE_(?!.*_(AT|BYTES|FLAGS)$)/);
    const shown = responses().reduce((all, response) => all | response.flags, 0);
    expect(shown).toBe(flags.reduce((all, [, mask]) => all | mask, 0));
    for (const [name, mask] of flags) {
      const digits = mask.toString(16).padStart(2, '0');
      expect(clientPage).toContain(`| \`0x${digits}\` | \`${name.replace('RESPONSE_', '')}\` |`);
    }
  });

  it.each([
    [
      'hello response',
      'src/protocol/hello.ts',
      responses(wire.OP_HELLO).map((response) => Buffer.from(response.body()).toString()),
    ],
    [
      'slot table',
      'src/topology/slotTable.ts',
      vectorsOf('slot-table').map((vector) => fieldOf(vector, 'json') ?? ''),
    ],
  ])('every field of the %s', (_, path, texts) => {
    const fields = propertiesIn(path);
    expect(without(fields, keysOf(texts.map((text) => JSON.parse(text))))).toEqual([]);
    expect(fields.filter((field) => !clientPage.includes(`\`${field}\``))).toEqual([]);
  });

  it('every kind of change', () => {
    const lists = [
      ...responses(wire.OP_CHANGES).map((response) => new changes.ChangeReader(response.body())),
      ...responses(wire.OP_READ_CALL).map(changes.takeUsedKeys),
    ];
    const shown = new Set<number>();
    for (const list of lists) while (list.next()) shown.add(list.kind);
    expect(shown).toEqual(new Set(constantsOf(changes, /^CHANGE_[A-Z]+$/).map(([, kind]) => kind)));
  });

  it('every flag of a published message', () => {
    const messages = responses(wire.OP_SUBSCRIBE);
    const flagsOf = ({ view, bodyAt }: ResponseReader): number => view.getUint16(bodyAt, true);
    const shown = BITS.filter((bit) => messages.some((one) => flagsOf(one) & (1 << bit)));
    const readWith = (flags: number): string => {
      const message = (messages[0] as ResponseReader).copy();
      message.view.setUint16(message.bodyAt, flags, true);
      return JSON.stringify(readMessage(message));
    };
    expect(shown).toEqual(BITS.filter((bit) => readWith(1 << bit) !== readWith(0)));
  });

  it('every field of a topology', () => {
    const vectors = vectorsOf('configuration', ['test/unit/topology/vectors.md']);
    const shown = keysOf(vectors.map((vector) => decodeTopology(bytesOf(vector))));
    expect(without(propertiesIn('src/topology/topology.ts'), shown)).toEqual([]);
  });

  it('every flag of a topology', () => {
    const { text } = sourceAt('src/topology/topologyCodec.ts');
    const bits = [...text.matchAll(/^const \w+ = 1 << (\d+);$/gm)].map(([, bit]) => bit);
    const page = sourceAt('docs/internals/formats.md').text;
    const section = /^### topology$(.*?)^### /ms.exec(page)?.[1] ?? '';
    const described = [...section.matchAll(/\bbit (\d+)/gi)].map(([, bit]) => bit);
    expect(described.sort()).toEqual(bits.sort());
  });
});
