import { expect, it } from 'vitest';
import { Backlog } from '../../../src/adapters/backlog.js';

const OUTAGE = { code: 'DISCONNECTED' };

export function describeBacklog(): void {
  it('repeats the others while one invalidation fails, and drops a hopeless one', async () => {
    const backlog = new Backlog(async () => expect.unreachable());
    let error = OUTAGE;
    backlog.add('stuck', () => Promise.reject(error), OUTAGE);
    backlog.add('other', async () => {}, { code: 'UNAUTHENTICATED' });
    backlog.add('forbidden', async () => {}, { code: 'FORBIDDEN' });
    const names = () => ['stuck', 'other', 'forbidden'].filter((name) => backlog.has(name));
    expect(names()).toEqual(['stuck', 'other']);
    await expect.poll(names).toEqual(['stuck']);
    error = { code: 'CLOSED' };
    await expect.poll(names).toEqual([]);
  });

  it('invalidates everything in place of more than 100,000 names', async () => {
    const calls: string[] = [];
    const backlog = new Backlog(async () => calls.push('everything'));
    for (let n = 0; n < 100_002; n++) backlog.add(`${n}`, async () => calls.push('one'), OUTAGE);
    expect(backlog.has('any')).toBe(true);
    await expect.poll(() => backlog.has('any')).toBe(false);
    expect(calls).toEqual(['everything']);
  });
}
