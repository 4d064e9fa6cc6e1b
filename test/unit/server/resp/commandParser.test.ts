import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import {
  CommandParser,
  MAX_ARGUMENTS,
  MAX_LINE_BYTES,
  RespProtocolError,
} from '../../../../src/server/resp/commandParser.js';
import { encodeCommand } from '../../../support/respClient.js';
import { checkProperty } from '../../../support/seed.js';

const FILE = 'test/unit/server/resp/commandParser.test.ts';
const MAX_COMMAND_BYTES = 256 * 1024;

/** The commands, then the protocol error if there is one. */
type Parsed = (string[] | string)[];

/** `maxPerChunk` leaves commands in the parser, as a stalled connection does. */
function parse(chunks: readonly string[], isAuthenticated = true, maxPerChunk = Infinity): Parsed {
  const limits = { maxCommandBytes: MAX_COMMAND_BYTES, isAuthenticated: () => isAuthenticated };
  const parser = new CommandParser(limits);
  const parsed: Parsed = [];
  const take = (max: number): void => {
    for (let n = 0; n < max && parser.next(); n++)
      parsed.push(parser.arguments().map((bytes) => bytes.toString('latin1')));
  };
  try {
    for (const text of chunks) {
      const chunk = new Uint8Array(Buffer.from(text, 'latin1'));
      parser.push(chunk);
      take(maxPerChunk);
      parser.release();
      // The socket reuses its buffer.
      chunk.fill(0xff);
    }
    take(Infinity);
  } catch (thrown) {
    if (!(thrown instanceof RespProtocolError)) throw thrown;
    parsed.push(thrown.message.replace('ERR Protocol error: ', ''));
  }
  return parsed;
}

function expectAtEverySplit(input: string, expected: Parsed): void {
  const splits = [[...input]];
  for (let at = 0; at <= input.length; at++) splits.push([input.slice(0, at), input.slice(at)]);
  const json = JSON.stringify(expected);
  for (const chunks of splits) {
    for (const parsed of [parse(chunks), parse(chunks, true, 1)])
      if (JSON.stringify(parsed) !== json) expect(parsed, JSON.stringify(chunks)).toEqual(expected);
  }
}

const encode = (args: readonly string[]): string =>
  encodeCommand(args.map((text) => Buffer.from(text, 'latin1'))).toString('latin1');
const anyByte = fc.nat(255).map((byte) => String.fromCharCode(byte));
const syntax = fc.constantFrom(...'*$\r\n-0129 "\'\\x', '\r\n', '*1\r\n', '$1\r\n');
const piece = fc.oneof(syntax, anyByte);
const args = fc.array(fc.string({ unit: piece, maxLength: 12 }), { minLength: 1, maxLength: 20 });
const words = fc.array(fc.stringMatching(/^[a-z$0-9]{1,5}$/), { minLength: 1, maxLength: 4 });
const message = fc.oneof(
  args.map((command) => ({ text: encode(command), commands: [command] })),
  words.map((command) => ({ text: `${command.join(' ')}\r\n`, commands: [command] })),
  fc.constantFrom('\r\n', '\n', '*0\r\n', '*-1\r\n').map((text) => ({ text, commands: [] })),
);
const messages = fc.array(message, { minLength: 1, maxLength: 4 });

describe('the RESP parser', () => {
  it('returns the commands of a stream that is split at any byte', () => {
    const property = fc.property(messages, (list) => {
      const commands = list.flatMap((one) => one.commands);
      expectAtEverySplit(list.map(({ text }) => text).join(''), commands);
    });
    checkProperty(FILE, 120, property);
  });

  it('treats a damaged stream in the same way wherever it is split', () => {
    const problems = new Set<string>();
    const property = fc.property(messages, fc.nat(), fc.nat(2), piece, (list, n, cut, added) => {
      const valid = list.map(({ text }) => text).join('');
      const at = n % valid.length;
      const input = valid.slice(0, at) + added + valid.slice(at + cut);
      const expected = parse([input]);
      const last = expected.at(-1);
      if (typeof last === 'string') problems.add(last.slice(0, 12));
      expectAtEverySplit(input, expected);
    });
    checkProperty(FILE, 240, property, () => problems.size >= 3);
  });

  it.each([
    ['set  a\t"b c"\n', ['set', 'a', 'b c']],
    ['echo "\\x00\\xff\\n\\"" \'it\\\'s\' ""\r\n', ['echo', '\x00\xff\n"', "it's", '']],
  ])('splits the inline command %j', (input, command) => expectAtEverySplit(input, [command]));

  it.each([
    ['*x\r\n', 'invalid multibulk length'],
    ['*01\r\n', 'invalid multibulk length'],
    [`*${MAX_ARGUMENTS + 1}\r\n`, 'invalid multibulk length'],
    ['*1\r\n:1\r\n', "expected '$', got ':'"],
    ['*1\r\n$-1\r\n', 'invalid bulk length'],
    ['*1\r\n$4294967297\r\n', 'invalid bulk length'],
    [`*1\r\n$${MAX_COMMAND_BYTES + 1}\r\n`, 'invalid bulk length'],
    ['get "a\r\n', 'unbalanced quotes in request'],
    ['get "a"b\r\n', 'unbalanced quotes in request'],
  ])('refuses %j after the command before it', (input, problem) => {
    expectAtEverySplit(`ping\r\n${input}ping\r\n`, [['ping'], problem]);
  });

  it.each([
    ['', 'too big inline request'],
    ['*', 'too big mbulk count string'],
    ['*1\r\n$', 'too big bulk count string'],
  ])('limits a line that starts with %j', (start, problem) => {
    expect(parse([start, '1'.repeat(MAX_LINE_BYTES - 1)])).toEqual([]);
    expect(parse([start, '1'.repeat(MAX_LINE_BYTES - 1), '11'])).toEqual([problem]);
  });

  it('limits the sum of the arguments', () => {
    const half = 'x'.repeat(MAX_COMMAND_BYTES / 2);
    expect(parse([encode([half, half])])).toEqual(['too big request']);
  });

  it('has lower limits before authentication', () => {
    expect(parse(['*10\r\n$16384\r\n'], false)).toEqual([]);
    expect(parse(['*11\r\n'], false)).toEqual(['unauthenticated multibulk length']);
    expect(parse(['*1\r\n$16385\r\n'], false)).toEqual(['unauthenticated bulk length']);
  });
});
