/** The quota of the strong keyspace, and its bounds on memory and on the main thread's work. */
import { expect, it, onTestFinished, vi } from 'vitest';
import type { Request } from '../../src/protocol/request.js';
import { getRequest, setRequest } from '../../src/protocol/requestBuilders.js';
import { StateMachine } from '../../src/strong/stateMachine.js';
import { Script } from './strongCases.js';

const LARGE = 'x'.repeat(250_000);

/** Sends a request to `a` many times at once, and returns the results. */
function repeat(script: Script, count: number, request: Request): (string | undefined)[] {
  const calls = Array.from({ length: count }, () => script.send('a', request));
  return calls.map((call) => script.await(call));
}

it('proposals that another leader has overwritten do not count against the quota', () => {
  const script = new Script(1, 'abc', { memoryBytes: () => 10_000 });
  const [a, b] = script.roles;
  const value = 'x'.repeat(200);
  script.isolate(a);
  for (let n = 0; n < 30; n++) script.send(a, setRequest(`k${n}`, value, undefined, false));
  script.runUntil(() => (script.leaderOf() ?? a) !== a);
  expect(script.set(b, 'k', 'v')).toBe('OK');
  script.filter = () => true;
  expect(script.runUntil(() => script.leaderOf() === a)).toBe(true);
  expect(script.set(a, 'k', value.repeat(20))).toBe('OK');
});

it('a leader whose entries are not committed stops adding to its log', () => {
  const script = new Script(1, 'a');
  const overwrite = setRequest('k', LARGE, undefined, false);
  script.run('a', overwrite);
  script.diskOf('a').extraDelayMs = 25_000;
  expect([...new Set(repeat(script, 20, overwrite))]).toEqual(['OUTCOME_UNKNOWN', 'UNAVAILABLE']);
  script.diskOf('a').extraDelayMs = 0;
  script.world.run(60_000);
  expect([...new Set(repeat(script, 20, overwrite))]).toEqual(['OK']);
});

it('the values of responses that there is no room for are not copied', () => {
  const script = new Script(1, 'a');
  script.set('a', 'k', LARGE);
  const responseFor = vi.spyOn(StateMachine.prototype, 'responseFor');
  onTestFinished(() => responseFor.mockRestore());
  const refused = repeat(script, 100, getRequest('k', false)).filter((it) => it === 'BUSY').length;
  expect(refused).toBeGreaterThan(0);
  expect(responseFor.mock.calls.length).toBe(100 - refused);
});
