import { describe, expect, it } from 'vitest';
import { createLogger } from '../../../src/node/logger.js';
import { RecentLogs } from '../../../src/node/recentLogs.js';

function create() {
  const recent = new RecentLogs();
  return { recent, log: createLogger('debug', () => ({ node: 'a', cluster: 'c' }), [recent]) };
}

describe('the recent log lines', () => {
  it('are the newest first, without audit events', () => {
    const { recent, log } = create();
    log.warn({ peer: 'b' }, 'first');
    log.child({ audit: true }).info({ user: 'alice' }, 'audit');
    log.debug({}, 'second');
    const [time_ms, fields] = [expect.any(Number), { node: 'a', cluster: 'c' }];
    expect(recent.lines()).toEqual([
      { time_ms, level: 'debug', message: 'second', fields },
      { time_ms, level: 'warn', message: 'first', fields: { ...fields, peer: 'b' } },
    ]);
  });

  it('are limited in number', () => {
    const { recent, log } = create();
    for (let index = 0; index < 600; index++) log.info({}, String(index));
    const messages = recent.lines().map(({ message }) => message);
    expect([messages.length, messages[0], messages.at(-1)]).toEqual([500, '599', '100']);
  });

  it('are limited in bytes, and are not displaced by one huge line', () => {
    const { recent, log } = create();
    for (const message of 'abc') log.info({ text: 'é'.repeat(50_000) }, message);
    log.info({ text: 'x'.repeat(300_000) }, 'huge');
    expect(recent.lines().map(({ message }) => message)).toEqual(['c', 'b']);
  });
});
