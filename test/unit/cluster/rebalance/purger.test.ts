/** A former owner drops what others own, over the release core. */
import { describe, expect, test } from 'vitest';
import { systemClock } from '../../../../src/base/clock.js';
import { slotOf } from '../../../../src/base/slot.js';
import { systemTimers } from '../../../../src/base/timers.js';
import { Purger } from '../../../../src/cluster/rebalance/purger.js';
import type { Configuration } from '../../../../src/cluster/topology/configuration.js';
import { ClusterView } from '../../../../src/cluster/topology/view.js';
import type { Ask } from '../../../../src/pipeline/scan.js';
import { ResponseReader } from '../../../../src/protocol/answerReader.js';
import { REQUEST_OPCODE_AT } from '../../../../src/protocol/wire.js';
import { MIB, Rig } from '../../../support/rig.js';
import { FLAG, OP } from '../../../support/wire.js';
import { founding, layout, member } from '../support/clusters.js';

const SILENT = { trace() {}, debug() {}, info() {}, warn() {}, error() {}, fatal() {} };

function configuration(number: number, ids: readonly string[], leaving?: string[]): Configuration {
  const layoutOf = (all: readonly string[]) =>
    layout(
      all.map((id) => member(id)),
      1,
    );
  const first = founding([], 1);
  return {
    ...first,
    number,
    layout: layoutOf(ids),
    ...(leaving && { leaving: layoutOf(leaving) }),
  };
}

function askOf(rig: Rig): Ask {
  return (request, settle) => {
    systemTimers.soon(() => {
      const [message] = rig.send(request);
      const reader = new ResponseReader();
      reader.reset(message?.bytes ?? new Uint8Array(0));
      reader.next();
      settle(reader);
    });
  };
}

/** Node `a`, which owned everything, and node `b`, which owns half of it now. */
class Pair {
  readonly a = this.#rig();
  readonly b = this.#rig();
  readonly view = new ClusterView();
  reachable = true;
  /** Happens when the owner was asked, and before its answer is there. */
  onAsked = (): void => {};
  readonly purger: Purger;
  readonly keys = Array.from({ length: 400 }, (_, n) => `key ${n}`);

  constructor() {
    this.view.identify('a');
    this.view.learn(configuration(1, ['a']));
    const ask = askOf(this.b);
    this.purger = new Purger({
      view: this.view,
      clock: systemClock,
      timers: systemTimers,
      log: SILENT,
      afterMs: 20,
      askOwn: askOf(this.a),
      ask: (_, request, settle) => {
        this.onAsked();
        // Where owners have roles, they take changes behind fences alone.
        const isRefused = this.view.isLed && request[REQUEST_OPCODE_AT] === OP.MERGE;
        if (this.reachable && !isRefused) ask(request, settle);
        else systemTimers.soon(() => settle(undefined));
      },
      tell: (_, change) => expect(this.b.send(change)).toHaveLength(1),
    });
    for (const key of this.keys) this.a.set(key, `${key}, of a`);
    this.a.delete('key 0');
  }

  #rig(): Rig {
    const rig = new Rig({ build: 'release', feedBytes: 4 * MIB });
    rig.store.publish(true, 'peers');
    return rig;
  }

  /** Keys that a node has something of, under which version. */
  held(rig: Rig): Map<string, bigint> {
    const peek = { op: OP.GET, flags: FLAG.PEEK | FLAG.WITH_META };
    const found = this.keys.map((key) => [key, rig.one({ ...peek, key }).version] as const);
    return new Map(found.filter((one): one is [string, bigint] => one[1] !== undefined));
  }

  owner(key: string): string {
    return this.view.groupsOfSlot(slotOf(Buffer.from(key))).flat()[0]?.id ?? '';
  }

  get mine(): string[] {
    return this.keys.filter((key) => this.owner(key) === 'a');
  }

  async until(done: () => boolean): Promise<void> {
    for (let n = 0; n < 2000 && !done(); n++) {
      this.purger.tick(systemClock.monotonicMs());
      await new Promise((resolve) => setTimeout(resolve, 5));
    }
    expect(done()).toBe(true);
  }
}

describe('a former owner', () => {
  test('hands over what the owner lacks, and drops what it does not own', async () => {
    const pair = new Pair();
    const before = pair.held(pair.a);
    pair.view.learn(configuration(2, ['a', 'b']));
    const others = pair.keys.filter((key) => pair.owner(key) === 'b');
    const [known = '', newer = ''] = others.filter((key) => key !== 'key 0');
    const copy = before.get(known) ?? 0n;
    pair.b.one({ op: OP.MERGE, key: known, value: 'v', version: copy, flags: FLAG.VERSION });
    const later = (before.get(newer) ?? 0n) + 9n;
    pair.b.one({ op: OP.MERGE, key: newer, value: 'v', version: later, flags: FLAG.VERSION });
    await pair.until(() => pair.purger.figures.purged === others.length);
    expect([...pair.held(pair.a).keys()]).toEqual(pair.mine);
    expect(pair.purger.figures).toMatchObject({ handedOver: others.length - 2, kept: 0 });
    const wanted = new Map(others.map((key) => [key, before.get(key)]));
    expect(pair.held(pair.b)).toEqual(wanted.set(newer, later));
    expect(pair.b.get(known)).toBe('v');
  });

  test('keeps what no owner can be reached for, and tries again', async () => {
    const pair = new Pair();
    pair.reachable = false;
    pair.view.learn(configuration(2, ['a', 'b']));
    await pair.until(() => pair.purger.figures.kept > 0);
    expect(pair.held(pair.a).size).toBe(pair.keys.length);
    pair.reachable = true;
    await pair.until(() => pair.held(pair.a).size === pair.mine.length);
    expect(pair.held(pair.b).size).toBe(pair.keys.length - pair.mine.length);
  });

  test('drops nothing while partitions move, or when it is no member', async () => {
    const pair = new Pair();
    pair.view.learn(configuration(2, ['a', 'b'], ['a']));
    for (let n = 0; n < 20; n++) {
      pair.purger.tick(systemClock.monotonicMs() + 1000 * n);
      await new Promise((resolve) => setTimeout(resolve, 2));
    }
    pair.view.learn(configuration(3, ['b']));
    for (let n = 0; n < 20; n++) {
      pair.purger.tick(systemClock.monotonicMs() + 1000 * n);
      await new Promise((resolve) => setTimeout(resolve, 2));
    }
    expect(pair.held(pair.a).size).toBe(pair.keys.length);
  });

  test('drops nothing that becomes its own again while the owner is asked', async () => {
    const pair = new Pair();
    pair.view.learn(configuration(2, ['a', 'b']));
    for (const key of pair.keys) pair.b.set(key, `${key}, of b`);
    pair.onAsked = () => pair.view.learn(configuration(3, ['a']));
    await pair.until(() => pair.view.configuration?.number === 3);
    await new Promise((resolve) => setTimeout(resolve, 50));
    expect(pair.held(pair.a).size).toBe(pair.keys.length);
  });

  test('tells who leads behind a fence, and drops its own once that one has it', async () => {
    const pair = new Pair();
    pair.view.learn({ ...configuration(2, ['a', 'b']), strategy: 'primary-replica' });
    await pair.until(() => pair.held(pair.a).size === pair.mine.length);
    expect(pair.held(pair.b).size).toBe(pair.keys.length - pair.mine.length);
  });
});
