/** Replies that are ready out of order, as those of several nodes are. */
import type { Socket } from 'node:net';
import { Writable } from 'node:stream';
import { expect, test } from 'vitest';
import { ignore } from '../../../../src/base/ignore.js';
import { seededRandom } from '../../../../src/base/random.js';
import { RequestRecorder } from '../../../../src/pipeline/requestStats/recorder.js';
import { SharedState } from '../../../../src/pipeline/sharedState.js';
import { OK } from '../../../../src/protocol/resp/reply.js';
import { CommandRecorder } from '../../../../src/redis/port/commandRecorder.js';
import { CommandSeries } from '../../../../src/redis/port/recordedCommand.js';
import { ReplyQueue } from '../../../../src/redis/port/replyQueue.js';
import { EncodedReplies } from '../../../../src/redis/port/serverCommand.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { replayLine, seed } from '../../../support/seed.js';
import { takeViolations } from '../../../support/violations.js';

function createQueue() {
  const writes: string[] = [];
  const socket = new Writable({
    write(chunk, _, done) {
      writes.push(`${chunk}`);
      done();
    },
  });
  const shared = SharedState.create(1);
  const counters = shared.counters(0);
  const deps = { table: shared.requests(0), clock: new ManualTimers(), random: seededRandom(seed) };
  const series = new CommandSeries(new RequestRecorder({ ...deps, nextSlowLogId: () => 0 }), []);
  const recorder = new CommandRecorder(series, counters, { label: '' });
  const replies = new ReplyQueue(socket as Socket, counters, recorder, ignore);
  return { replies, writes };
}

test('are sent in order, whatever their sizes and those of other connections', () => {
  const random = seededRandom(seed);
  const queues = [createQueue(), createQueue()];
  const texts = Array.from({ length: 300 }, (_, n) =>
    `${n}`.padEnd(random.below(2 ** random.below(18)), 'x'),
  );
  const due = queues.flatMap(({ replies }) =>
    texts.map((text) => ({ replies, text, sequence: replies.reserve(), at: random.fraction() })),
  );
  for (const { replies, sequence, text } of due.sort((a, b) => a.at - b.at)) {
    // The size of a reply may be unknown, or a wrong guess.
    const writer = replies.begin(sequence, random.below(3) * random.below(2 * text.length));
    writer.write(text);
    replies.commit(sequence, writer);
  }
  const expected = texts.map((text) => `$${text.length}\r\n${text}\r\n`).join('');
  for (const { replies, writes } of queues) {
    replies.flush();
    const hint = replayLine('test/unit/redis/port/replyOrder.test.ts');
    expect([writes.join('') === expected, replies.earlyBytes], hint).toEqual([true, 0]);
  }
});

test('all fail if the log refuses their writes, also those that wait for an earlier one', () => {
  const { replies, writes } = createQueue();
  const encoded = (text: string) => new EncodedReplies(Buffer.from(text));
  const output = replies.withhold();
  replies.put(replies.reserve(), OK);
  replies.put(replies.reserve(), encoded(':1\r\n-ERR own\r\n'));
  replies.flush();
  const forwarded = replies.reserve();
  replies.put(replies.reserve(), encoded('+OK\r\n+QUEUED\r\n*1\r\n:2\r\n'));
  replies.fail(output, 'MISCONF');
  replies.confirm(output);
  for (const sequence of [forwarded, replies.reserve()]) {
    replies.put(sequence, encoded(':3\r\n'));
    replies.flush();
  }
  expect(writes.join('').replaceAll('\r\n', ' ')).toBe(
    '+OK -MISCONF -ERR own -MISCONF +OK +QUEUED -MISCONF :3 ',
  );
  expect([replies.isWithholding, replies.unsentBytes]).toEqual([false, 0]);
});

test('need no new buffers under a steady load of large values', () => {
  const { replies, writes } = createQueue();
  const buffers = new Set<ArrayBuffer>();
  const values = ['a', 'b', 'c'].map((letter) => letter.repeat(60_000));
  for (let round = 0; round < 10; round++) {
    const due = values.map((value) => ({ value, sequence: replies.reserve() }));
    for (const { value, sequence } of due.reverse()) {
      const writer = replies.begin(sequence, value.length);
      writer.data(Buffer.from(value));
      buffers.add(writer.bytes.buffer);
      replies.commit(sequence, writer);
    }
    expect(writes.splice(0).join('') === values.join('')).toBe(true);
  }
  expect(buffers.size).toBe(values.length);
});

test('share a write, but do not wait long for a slow node', () => {
  const timers = new ManualTimers();
  const { replies, writes } = createQueue();
  for (let n = 0; n < 3; n++) replies.reserve();
  for (const sequence of [0, 1]) {
    replies.put(sequence, sequence);
    replies.flushLater(timers);
  }
  expect(writes).toEqual([]);
  timers.advance(10);
  expect(writes).toEqual([':0\r\n:1\r\n']);
});

test('must be reserved, and are written once', () => {
  const { replies } = createQueue();
  const sequence = replies.reserve();
  expect(() => replies.put(sequence + 1, 'unreserved')).toThrow('a reply is reserved');
  replies.put(sequence, 'first');
  expect(() => replies.put(sequence, 'second')).toThrow('a reply is reserved');
  expect(takeViolations()).toHaveLength(2);
});
