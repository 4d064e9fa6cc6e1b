/** The order in which the main thread sends the messages of scripts. */
import { expect, test } from 'vitest';
import {
  MessageSequencer,
  MISSING_TICKET_MS,
} from '../../../../src/services/pubsub/messageSequencer.js';
import { PipelineHarness } from '../../../support/pipelineHarness.js';

function setUp() {
  const { timers } = new PipelineHarness();
  const sent: number[] = [];
  const sequencer = new MessageSequencer(timers, (posts) => {
    sent.push(...posts.map(({ ticket }) => ticket));
  });
  const add = (...tickets: number[]): number[] => {
    sequencer.add(tickets.map((ticket) => ({ ticket, request: new Uint8Array(0) })));
    return sent.splice(0);
  };
  return { timers, add };
}

test('holds a message until those with earlier tickets have arrived', () => {
  const { timers, add } = setUp();
  expect([add(1, 4), add(0, 2), add(3)]).toEqual([[], [0, 1, 2], [3, 4]]);
  expect(add(6)).toEqual([]);
  timers.advance(MISSING_TICKET_MS - 1);
  expect(add(5, 8)).toEqual([5, 6]);
  // Each missing ticket gets the whole time.
  timers.advance(MISSING_TICKET_MS - 1);
  expect(add(7)).toEqual([7, 8]);
});

test('skips the tickets of a dead thread, and still sends those of a late one', () => {
  const { timers, add } = setUp();
  expect([add(5), add(1, 3)]).toEqual([[], []]);
  timers.advance(MISSING_TICKET_MS);
  expect([add(), add(6), add(2, 8), add(7)]).toEqual([[1, 3, 5], [6], [2], [7, 8]]);
});

test('continues when the tickets wrap', () => {
  const { timers, add } = setUp();
  const last = 2 ** 31 - 1;
  add(last - 1);
  timers.advance(MISSING_TICKET_MS);
  expect([add(-last - 1), add(last)]).toEqual([[last - 1], [last, -last - 1]]);
});
