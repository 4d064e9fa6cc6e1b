/** Tests of the simulator itself: scheduler, hosts, network, disk and determinism. */
import { describe, expect, it } from 'vitest';
import { invariant } from '../../src/base/invariant.js';
import { Rig } from '../support/rig.js';
import { runMembership } from './membershipScenario.js';
import { problemsOf } from './report.js';
import { runChecked } from './scenarios.js';
import { Scheduler } from './scheduler.js';
import { createStore } from './store.js';
import { World } from './world.js';

describe('the scheduler', () => {
  it('runs due events in time order, and ties in insertion order', () => {
    const scheduler = new Scheduler();
    const ran: string[] = [];
    for (const [at, name] of [
      [5, 'c'],
      [1, 'a'],
      [5, 'd'],
      [2, 'b'],
      [9, 'e'],
    ] as const) {
      scheduler.at(at, () => ran.push(`${name}@${scheduler.nowMs}`));
    }
    scheduler.run(6);
    expect(ran).toEqual(['a@1', 'b@2', 'c@5', 'd@5']);
    expect(scheduler.nowMs).toBe(6);
  });

  it('keeps thousands of events in order', () => {
    const [scheduler, times] = [new Scheduler(), [] as number[]];
    const { random } = new World(3);
    for (let n = 0; n < 5_000; n++)
      scheduler.at(random.below(1_000), () => times.push(scheduler.nowMs));
    scheduler.run(1_000);
    expect(times.length).toBe(5_000);
    expect(times).toEqual([...times].sort((a, b) => a - b));
  });
});

describe('a host', () => {
  it('has timers that can be cancelled', () => {
    const world = new World(1);
    const { timers } = world.addHost();
    const ran: string[] = [];
    timers.after(10, () => ran.push('once'));
    timers.after(10, () => ran.push('never')).cancel();
    const interval = timers.every(3, () => {
      ran.push('often');
      if (ran.length === 3) interval.cancel();
    });
    world.run(100);
    expect(ran).toEqual(['often', 'often', 'often', 'once']);
  });

  it('defers all work during a pause, then runs timers first', () => {
    const world = new World(1);
    const [a, b] = [world.addHost(), world.addHost()];
    const got: string[] = [];
    b.datagrams(1).onDatagram(() => got.push('datagram'));
    b.timers.after(20, () => got.push(`timer at ${Math.round(world.nowMs)}`));
    b.pause(1_000);
    a.datagrams(1).send(`${b.address}:1`, new Uint8Array(1));
    world.run(999);
    expect(got).toEqual([]);
    world.run(2);
    expect(got).toEqual(['timer at 1000', 'datagram']);
  });

  it('drops pending timers when it crashes', () => {
    const world = new World(1);
    const host = world.addHost();
    const ran: string[] = [];
    host.start(() => ({ stop: () => ran.push('stopped') }));
    host.timers.after(10, () => ran.push('timer'));
    host.crash(false);
    world.run(100);
    expect(ran).toEqual(['stopped']);
    expect(host.running).toBe(false);
  });

  it('skews its wall clock but not its monotonic clock', () => {
    const world = new World(1);
    const { clock } = world.addHost();
    const [wallMs, monotonicMs] = [clock.nowMs(), clock.monotonicMs()];
    world.host('n1').skewMs = -288_000;
    world.run(1_000);
    expect(clock.nowMs() - wallMs).toBe(1_000 - 288_000);
    expect(clock.monotonicMs() - monotonicMs).toBeCloseTo(1_000);
  });
});

describe('a store on a host', () => {
  it('takes time and randomness only from its host', () => {
    const run = (): string[] => {
      const world = new World(5);
      const host = world.addHost();
      host.skewMs = 100_000;
      const rig = new Rig({}, 0, createStore(host));
      return Array.from({ length: 50 }, (_, n) => {
        world.run(host.random.below(1_000));
        rig.nowMs = host.clock.nowMs();
        return String(rig.set(`key ${n % 7}`, 'x').version);
      });
    };
    const versions = run();
    expect(versions).toEqual(run());
    const firstMs = Number(BigInt(versions[0] ?? 0) >> 22n);
    expect(firstMs - 1_800_000_100_000).toBeGreaterThanOrEqual(0);
    expect(firstMs - 1_800_000_100_000).toBeLessThan(1_000);
  });
});

describe('a disk', () => {
  it('keeps synced writes across a crash, but not across a wipe', () => {
    const world = new World(1);
    const { disk } = world.addHost();
    let synced = 0;
    disk.write('a', Buffer.from('1'), () => synced++);
    world.run(10);
    disk.write('a', Buffer.from('2'), () => synced++);
    expect(Buffer.from(disk.read('a') ?? []).toString()).toBe('1');
    disk.crash(false);
    world.run(10);
    expect(synced).toBe(1);
    expect(disk.read('a')).toBeDefined();
    disk.crash(true);
    expect(disk.read('a')).toBeUndefined();
  });
});

describe('the network', () => {
  it('drops, duplicates and partitions as configured', () => {
    const world = new World(1);
    const [a, b] = [world.addHost(), world.addHost()];
    let got = 0;
    b.datagrams(1).onDatagram(() => got++);
    const socket = a.datagrams(1);
    const send = (): number => {
      got = 0;
      for (let n = 0; n < 2_000; n++) socket.send(`${b.address}:1`, new Uint8Array(1));
      world.run(10_000);
      return got;
    };
    expect(send()).toBe(2_000);
    world.network.conditions = { ...world.network.conditions, loss: 0.25 };
    expect(Math.abs(send() - 1_500)).toBeLessThan(100);
    world.network.conditions = { ...world.network.conditions, loss: 0, duplication: 0.5 };
    expect(Math.abs(send() - 3_000)).toBeLessThan(100);
    world.network.cut(`${b.address}:1`, `${a.address}:1`);
    expect(send()).toBeGreaterThan(2_000);
    world.network.cut(`${a.address}:1`, `${b.address}:1`);
    expect(send()).toBe(0);
    world.network.heal();
    expect(send()).toBeGreaterThan(2_000);
  });
});

describe('a seed', () => {
  it('repeats its own run and differs from another seed @nightly', () => {
    const [first, again, other] = [runMembership(11), runMembership(11), runMembership(12)];
    expect(again).toEqual(first);
    expect(other.hash).not.toBe(first.hash);
  });

  it('fails with too few operations or a fault that never fired', () => {
    const report = {
      seed: 1,
      nodes: 3,
      acked: 999,
      faultsFired: { loss: 3, pause: 0 },
      simulatedMs: 1,
      events: 1,
      hash: '',
      violations: ['x'],
    };
    expect(problemsOf(report)).toEqual([
      'x',
      'the fault pause never fired',
      'only 999 operations were acknowledged',
    ]);
  });
});

it('reports a violated invariant for its seed, whether or not the error is caught', async () => {
  const violate = (): never => {
    invariant(false, 'a rule');
    expect.unreachable();
  };
  const expected = { seed: 7, violations: [expect.stringContaining('violated: a rule')] };
  const aborted = await runChecked(violate, 7);
  expect(aborted).toMatchObject(expected);
  const completed = await runChecked(() => {
    expect(violate).toThrow();
    return { ...aborted, violations: [] };
  }, 7);
  expect(completed).toMatchObject(expected);
});
