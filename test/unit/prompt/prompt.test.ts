/** `test/e2e/prompt.test.ts` runs the prompt against a node. */
import { expect, it } from 'vitest';
import { CommandDocs } from '../../../src/prompt/commandDocs.js';
import { linesOf, Prompt, parseLine } from '../../../src/prompt/prompt.js';
import { formatReply, parseReplies, type Reply, rawLines } from '../../../src/prompt/replies.js';
import { toLatin1 } from '../../../src/protocol/text.js';

const replyOf = (resp: string) => parseReplies(Buffer.from(resp, 'latin1'))[0] ?? null;

it.each([
  ['+OK\r\n', 'OK', 'OK'],
  [':-9223372036854775808\r\n', '(integer) -9223372036854775808', '-9223372036854775808'],
  ['$-1\r\n', '(nil)', ''],
  ['*-1\r\n', '(nil)', ''],
  ['*0\r\n', '(empty array)', ''],
  ['-ERR \x1b[2J\x9b\r\n', '(error) ERR \\x1b[2J\\x9b', 'ERR \x1b[2J\x9b'],
  ['$7\r\n"\\\r\n\x1b\xff \r\n', '"\\"\\\\\\r\\n\\x1b\\xff "', '"\\\r\n\x1b\xff '],
  ['*2\r\n*2\r\n:1\r\n$0\r\n\r\n:3\r\n', '1) 1) (integer) 1\n   2) ""\n2) (integer) 3', '1\n\n3'],
])('shows %j as redis-cli does', (resp, formatted, raw) => {
  expect([...formatReply(replyOf(resp))].join('\n')).toBe(formatted);
  expect([...rawLines(replyOf(resp))].map(toLatin1).join('\n')).toBe(raw);
});

it('aligns the numbers of a long array, cuts long strings, and escapes plain text', () => {
  const lines = [...formatReply(replyOf(`*10\r\n${'$3\r\nabc\r\n'.repeat(10)}`), 2)];
  expect(lines.slice(-2)).toEqual([' 9) "ab"... (3 bytes)', '10) "ab"... (3 bytes)']);
  expect(linesOf({ reply: Buffer.from('a\r\n\x1bb\r\n'), isText: true })).toEqual(['a', '\\x1bb']);
});

it('reads a shown string back as the same bytes', () => {
  const bytes = Uint8Array.from({ length: 256 }, (_, n) => n);
  expect(parseLine(Buffer.from([...formatReply(bytes)].join()))).toEqual([toLatin1(bytes)]);
});

it.each(['+OK', '$5\r\nab\r\n', '*2\r\n:1\r\n', '<html>\r\n'])('refuses the reply %j', (resp) => {
  expect(() => replyOf(resp)).toThrow('malformed');
});

it('completes names in the case of the line, and subcommands after a space', () => {
  const doc = (...rest: Reply[]): Reply => [Buffer.from('summary'), Buffer.from('Text.'), ...rest];
  const client = doc(Buffer.from('subcommands'), [Buffer.from('client|id'), doc()]);
  const docs = new CommandDocs([Buffer.from('client'), client, Buffer.from('copy'), doc()]);
  expect(docs.complete('c')).toEqual(['client', 'copy']);
  expect(docs.complete('CLIENT ')).toEqual(['CLIENT ID']);
  expect(docs.summaryOf('client id')).toBe('CLIENT ID: Text.');
});

it('sends a transaction once, as a whole, and names the command that was refused', async () => {
  const bodies: string[] = [];
  const prompt = new Prompt(async (_, body) => {
    bodies.push(
      toLatin1(body)
        .match(/[a-z]+/g)
        ?.join(' ') ?? '',
    );
    return Buffer.from('+OK\r\n+QUEUED\r\n-ERR wrong\r\n-EXECABORT discarded\r\n');
  });
  const shown: string[] = [];
  for (const line of ['multi', 'del a', 'discard', 'multi', 'del b', 'multi', 'get', 'exec'])
    shown.push(...linesOf(await prompt.run(line.split(' '))));
  expect([bodies, prompt.label]).toEqual([['multi del b get exec'], '> ']);
  expect(shown).toEqual([
    ...['OK', 'QUEUED', 'OK', 'OK', 'QUEUED', '(error) ERR MULTI calls can not be nested'],
    ...['QUEUED', '(error) EXECABORT Transaction discarded because of command 2: ERR wrong'],
  ]);
});
