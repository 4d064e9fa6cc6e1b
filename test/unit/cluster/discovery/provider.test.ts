import { describe, expect, it } from 'vitest';
import { Discovery } from '../../../../src/cluster/discovery/discovery.js';
import { PROVIDER_SEEDS_MAX, providerSource } from '../../../../src/cluster/discovery/provider.js';
import { ProviderHarness } from '../../../support/providerHarness.js';

describe('a discovery provider', () => {
  it('backs off up to a limit, warns once a minute, and logs its recovery', async () => {
    const harness = new ProviderHarness();
    let runs = 0;
    const run = async (): Promise<void> => {
      if (++runs <= 30) throw new AggregateError([new Error('refused')]);
    };
    harness.start(providerSource(harness.deps, [{ name: 'test', intervalMs: 7, run }]));
    await harness.until(() => runs === 32);
    const limitsMs = [500, 1_000, 2_000, ...Array<number>(27).fill(4_000)];
    limitsMs.forEach((limitMs, at) => {
      expect(harness.delaysMs[at]).toBeGreaterThanOrEqual(limitMs / 2);
      expect(harness.delaysMs[at]).toBeLessThanOrEqual(limitMs);
    });
    expect(harness.delaysMs[30]).toBeCloseTo(7);
    expect(harness.lines).toEqual([
      'warn test failed; retrying, with the last known seeds {"reason":"refused","failures":1}',
      expect.stringMatching(/^warn test failed/),
      'info test recovered {"failures":30}',
    ]);
  });

  it('passes a bounded list on before the next poll, and leaves no timer behind', async () => {
    const harness = new ProviderHarness();
    const many = Array.from({ length: 200 }, (_, at) => `10.0.0.1:${2000 - at}`);
    const source = providerSource(harness.deps, [
      { name: 'test', intervalMs: 60_000, run: async ({ publish }) => publish(await many) },
    ]);
    const discovery = new Discovery([source], () => {}, harness.deps.runtime.timers);
    discovery.start();
    expect(discovery.seeds()).toEqual([]);
    await harness.until(() => discovery.seeds().length > 0);
    const addresses = discovery.seeds().map(({ address }) => address);
    expect(addresses).toEqual(many.reverse().slice(0, PROVIDER_SEEDS_MAX));
    await discovery.close();
    expect(harness.pending.size).toBe(0);
  });
});
