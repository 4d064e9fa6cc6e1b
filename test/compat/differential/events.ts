/** Collects the keyspace events of one server. */
import { expect } from 'vitest';
import { openClient } from '../../support/openClient.js';
import type { RespClient, RespCommand } from '../../support/respClient.js';
import { nameOf } from './comparison.js';

/**
 * Whether both servers raise the same events. For a time that has passed, the MSETEX of Redis 8.8.0
 * stores the keys and lets them expire, while Orlop deletes them, as SET does on both.
 */
export function hasSameEvents(command: RespCommand): boolean {
  const isPast = (word: unknown, at: number): boolean =>
    /^[ep]xat$/i.test(String(word)) && Number(command[at + 1]) < Date.now() / 1000;
  return nameOf(command) !== 'msetex' || !command.some(isPast);
}

/**
 * Turns events on; `letters` must have E and $. The result takes those so far whose keys have
 * `tag`: it writes one more such key through `client`, and reads up to its event.
 */
export async function subscribeToEvents(port: number, client: RespClient, letters: string) {
  expect(await client.call('CONFIG', 'SET', 'notify-keyspace-events', letters)).toBe('OK');
  const subscriber = await openClient(port);
  await subscriber.call('PSUBSCRIBE', '__key*');
  return async (tag: string, send: (command: RespCommand) => Promise<unknown>) => {
    await send(['set', `${tag}end`, '']);
    const events: string[] = [];
    while (events.at(-1) !== `__keyevent@0__:set ${tag}end`) {
      const [, , channel, message] = (await subscriber.read()).items ?? [];
      const event = `${channel?.text} ${message?.text}`;
      if (event.includes(tag)) events.push(event);
    }
    return events;
  };
}
