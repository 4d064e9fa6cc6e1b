import fc from 'fast-check';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { MIB } from '../../../../src/base/sizes.js';
import {
  BATCH_AT,
  INPUT_BYTES,
  MODE,
  OUTCOME,
  READ_AT,
  type Workspace,
} from '../../../../src/redis/engine/workspace.js';
import {
  CommandInput,
  MAX_LINE_BYTES,
  RespProtocolError,
} from '../../../../src/redis/port/commandInput.js';
import { PipelineHarness } from '../../../support/pipelineHarness.js';
import { encodeCommand } from '../../../support/respClient.js';
import { checkProperty } from '../../../support/seed.js';
import { engineOf } from './support/localNode.js';

const FILE = 'test/unit/redis/port/commandInput.ci.test.ts';
const MAX_ARGUMENTS = 2 ** 20;
const RUNS = MODE.READS | MODE.WRITES;
const node = new PipelineHarness(3, MIB, 2 * MIB);
const engine = engineOf(node);
const { input: arenaInput } = engine.workspaces[0] as Workspace;
const MAX_COMMAND_BYTES = node.store.geometry.maxFrameBytes;

/** The commands that the core has not run and its replies, then any protocol error. */
type Parsed = (string[] | string)[];

const latin1 = (bytes: Uint8Array): string => Buffer.from(bytes).toString('latin1');

/** One connection's input. `mode` has `MODE` bits; without any, no command runs. */
class Reader {
  readonly parsed: Parsed = [];
  readonly input = new CommandInput(engine);
  readonly #options;
  #isRefused = false;
  /** Whether chunks arrive where a `DirectSocket` puts them. */
  readsIntoArena = false;

  constructor(mode = 0) {
    const serveScript = (): number => OUTCOME.NOT_NOW;
    this.#options = {
      mode,
      limits: undefined,
      work: 4000,
      nowMs: node.timers.nowMs(),
      serveScript,
      hasScript: () => false,
      mayReadCopy: () => false,
    };
  }

  /** `maxSteps` leaves commands in the input, as a stalled connection does. */
  push(text: string, maxSteps = Infinity): void {
    const chunk = new Uint8Array(Buffer.from(text, 'latin1'));
    const joinAt = Math.max(READ_AT - this.input.unreadBytes, INPUT_BYTES);
    if (this.readsIntoArena) {
      arenaInput.set(chunk, READ_AT);
      this.input.push(arenaInput, READ_AT, chunk.length);
    } else this.input.push(chunk);
    try {
      for (let n = 0; n < maxSteps && this.input.unreadBytes > 0 && !this.#isRefused; n++)
        if (!this.#step()) break;
    } catch (thrown) {
      if (!(thrown instanceof RespProtocolError)) throw thrown;
      this.#refuse(thrown.message);
    }
    this.input.release();
    // The socket reuses its buffer.
    chunk.fill(0xff);
    arenaInput.fill(0xff, joinAt, Math.min(READ_AT + chunk.length, BATCH_AT));
  }

  #step(): boolean {
    const { input, parsed } = this;
    const outcome = input.serve(this.#options);
    const replies = latin1(engine.current.outbox.subarray(0, input.replyBytes));
    if (outcome === OUTCOME.MALFORMED || outcome === OUTCOME.NEEDS_LOGIN) {
      this.#refuse(replies.slice(1, -2));
      return false;
    }
    if (replies !== '')
      parsed.push(typeof parsed.at(-1) === 'string' ? parsed.pop() + replies : replies);
    if (outcome === OUTCOME.INCOMPLETE) return false;
    if (outcome === OUTCOME.MORE || outcome === OUTCOME.FAILED) return true;
    parsed.push(input.current.args.map(latin1));
    input.skip();
    return true;
  }

  #refuse(message: string): void {
    this.parsed.push(message.replace('ERR Protocol error: ', ''));
    this.#isRefused = true;
  }
}

function parse(chunks: readonly string[], mode = 0, maxSteps = Infinity, inArena = false): Parsed {
  const reader = new Reader(mode);
  reader.readsIntoArena = inArena;
  for (const text of chunks) reader.push(text, maxSteps);
  reader.push('');
  return reader.parsed;
}

function cut(text: string, size: number): string[] {
  const length = Math.ceil(text.length / size);
  return Array.from({ length }, (_, n) => text.slice(n * size, (n + 1) * size));
}

function expectAtEverySplit(input: string, expected: Parsed, mode = 0): void {
  const splits = [[...input]];
  for (let at = 0; at <= input.length; at++) splits.push([input.slice(0, at), input.slice(at)]);
  const json = JSON.stringify(expected);
  for (const chunks of splits) {
    const ways = [false, true].flatMap((inArena) =>
      [Infinity, 1].map((maxSteps) => parse(chunks, mode, maxSteps, inArena)),
    );
    for (const parsed of ways)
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
    const property = fc.property(
      messages,
      fc.nat(),
      fc.nat(2),
      piece,
      (list, n, removed, added) => {
        const valid = list.map(({ text }) => text).join('');
        const at = n % valid.length;
        const input = valid.slice(0, at) + added + valid.slice(at + removed);
        const expected = parse([input]);
        const last = expected.at(-1);
        if (typeof last === 'string') problems.add(last.slice(0, 12));
        expectAtEverySplit(input, expected);
      },
    );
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
    expect(parse(['*10\r\n$16384\r\n'], MODE.ANONYMOUS)).toEqual([]);
    expect(parse(['*11\r\n'], MODE.ANONYMOUS)).toEqual(['unauthenticated multibulk length']);
    expect(parse(['*1\r\n$16385\r\n'], MODE.ANONYMOUS)).toEqual(['unauthenticated bulk length']);
  });
});

describe('commands that the core runs', () => {
  it('run once and in order at every split, inline or not, in any arena', () => {
    const keys = ['a', 'b', 'c', 'd', 'e'];
    const writes = keys.map((key) => `${encode(['SET', key, '1'])}incr ${key}\r\n`).join('');
    const rest = [['LPOP', 'a'], [], ['nothing', 'x'], ['GET', 'e']].map(encode).join('');
    const wrongType = '-WRONGTYPE Operation against a key holding the wrong kind of value\r\n';
    const expected = ['+OK\r\n:2\r\n'.repeat(5) + wrongType, ['nothing', 'x'], '$1\r\n2\r\n'];
    expectAtEverySplit(writes + rest, expected, RUNS);
  });

  it('do not see the input of another connection', () => {
    const [first, second] = [new Reader(RUNS), new Reader(RUNS)];
    const textOf = (word: string): string => encode(['nothing']) + encode(['ECHO', word]);
    // The second push of each leaves its bytes in place.
    for (const maxSteps of [0, 1, 1]) {
      first.push(maxSteps === 0 ? textOf('one') : '', maxSteps);
      second.push(maxSteps === 0 ? textOf('two') : '', maxSteps);
    }
    expect([first.parsed[1], second.parsed[1]]).toEqual(['$3\r\none\r\n', '$3\r\ntwo\r\n']);
  });

  it.each([2 * MAX_LINE_BYTES, INPUT_BYTES])('may have about %i bytes', (bytes) => {
    const overhead = encode(['SET', 'k', 'x'.repeat(bytes)]).length - bytes;
    const [before, after] = [encode(['SET', 'k', '']), encode(['STRLEN', 'k'])];
    for (const size of [bytes - before.length, bytes - 1, bytes, bytes + 1, 2 * bytes]) {
      const command = ['SET', 'k', 'x'.repeat(size - overhead)];
      const text = before + encode(command) + after;
      // The core only parses what does not fit in its input.
      const isRun = encode(command).length <= INPUT_BYTES;
      const expected = isRun
        ? [`+OK\r\n+OK\r\n:${size - overhead}\r\n`]
        : ['+OK\r\n', command, ':0\r\n'];
      for (const chunkBytes of [text.length, 65_536, 9973])
        expect(
          JSON.stringify(parse(cut(text, chunkBytes), RUNS)) === JSON.stringify(expected),
          `${size} in chunks of ${chunkBytes}`,
        ).toBe(true);
    }
  });
});

it.each([
  ['many arguments', ['nothing', ...new Array<string>(170_000).fill('x')]],
  ['a long argument', ['nothing', 'x'.repeat(1.5 * MIB), 'y']],
])('parses and copies a command with %s only a few times, in any chunks', (_, command) => {
  const text = encode(command);
  const reader = new Reader();
  let parsedBytes = 0;
  const workspace = engine.workspaces[0] as Workspace;
  const { core } = workspace;
  const counting =
    <Rest extends number[]>(parse: (at: number, end: number, ...rest: Rest) => number) =>
    (at: number, end: number, ...rest: Rest): number => {
      parsedBytes += end - at;
      return parse(at, end, ...rest);
    };
  const counted = { serve: counting(core.serve), skipArguments: counting(core.skipArguments) };
  Object.assign(workspace, { core: { ...core, ...counted } });
  onTestFinished(() => void Object.assign(workspace, { core }));
  const allocate = vi.spyOn(Buffer, 'allocUnsafeSlow');
  onTestFinished(() => allocate.mockRestore());
  for (const chunk of cut(text, 499)) reader.push(chunk);
  expect(JSON.stringify(reader.parsed) === JSON.stringify([command])).toBe(true);
  expect(parsedBytes).toBeLessThan(3 * text.length);
  expect(allocate.mock.calls.reduce((sum, [bytes]) => sum + bytes, 0)).toBeLessThan(
    5 * text.length,
  );
  expect(reader.input.memoryBytes).toBe(0);
});

describe.each([false, true])('a long command, with reads into the arena: %s,', (inArena) => {
  const [room, readBytes] = [READ_AT - INPUT_BYTES, BATCH_AT - READ_AT];
  const lengths = [room / 4 - 1, room / 4, readBytes, ...(inArena ? [] : [readBytes + 1])];
  const cases = [room - 1, room, room + 1].flatMap((left) => lengths.map((read) => [left, read]));

  it.each(cases)('is joined from %i and %i bytes within its region', (left, read) => {
    const command = ['UNKNOWN', ''.padEnd(left + read - 40, 'abcdefg')];
    const next = ['NEXT', 'is cut too'];
    const text = encode(command) + encode(next);
    const chunks = [text.slice(0, left), text.slice(left, left + read), text.slice(left + read)];
    // These may belong to other connections.
    const neighbors = [INPUT_BYTES - 1, BATCH_AT];
    for (const at of neighbors) arenaInput[at] = 1;
    const parsed = parse(chunks, 0, Infinity, inArena);
    expect(JSON.stringify(parsed) === JSON.stringify([command, next])).toBe(true);
    expect(neighbors.map((at) => arenaInput[at])).toEqual([1, 1]);
  });
});
