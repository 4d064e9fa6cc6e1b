/** Counters and conditional writes while the master is down and after it returns. */
import { expect, it } from 'vitest';
import { STATUS } from '../../src/protocol/status.js';
import { FLAG_IF_ABSENT, LEVEL_ONE, OP_INCR, OP_SET } from '../../src/protocol/wire.js';
import type { DataNode } from './dataNode.js';
import { ScriptedCluster, SECOND_MS } from './scriptedCluster.js';

const IDS = ['a', 'b', 'c'];
const STEP_MS = 20;

/** Three owners of a counter and a lock, with `a` as the master of both. */
class CounterFixture {
  readonly cluster = new ScriptedCluster(...IDS);
  readonly counter = this.#keyOf('counter');
  readonly lock = this.#keyOf('lock');
  acknowledged = 0;

  #keyOf(name: string): string {
    const { view } = this.node('a');
    const keys = Array.from({ length: 100 }, (_, n) => `${name} ${n}`);
    return keys.find((key) => view.route(Buffer.from(key))[0]?.id === 'a') ?? '';
  }

  node(id: string): DataNode {
    return this.cluster.nodes.get(id) as DataNode;
  }

  /** Increments the counter on these nodes, round robin, for `forMs`. */
  increment(ids: readonly string[], forMs: number): void {
    for (let n = 0; n < forMs / STEP_MS; n++) {
      const request = { opcode: OP_INCR, key: this.counter, level: LEVEL_ONE };
      this.node(ids[n % ids.length] ?? '').send(
        { ...request, deadlineMs: SECOND_MS },
        (response) => {
          if (response.status === STATUS.OK) this.acknowledged++;
        },
      );
      this.cluster.world.run(STEP_MS);
    }
  }

  /** Tries to take the lock on a node, retrying while UNAVAILABLE. Returns the last status. */
  takeLock(id: string): number | undefined {
    let lastStatus: number | undefined;
    const request = { opcode: OP_SET, flags: FLAG_IF_ABSENT, key: this.lock, value: id };
    for (let tries = 0; lastStatus === undefined || lastStatus === STATUS.UNAVAILABLE; tries++) {
      if (tries > 20) break;
      this.node(id).send({ ...request, deadlineMs: SECOND_MS }, ({ status }) => {
        lastStatus = status;
      });
      this.cluster.world.run(SECOND_MS / 4);
    }
    return lastStatus;
  }

  /** Marks `a` as down, or up, on the other nodes. */
  setMasterDown(isDown: boolean): void {
    for (const id of ['b', 'c']) this.node(id).view.setDown(isDown ? ['a'] : []);
  }

  /** Makes `a` fail in the given way. Returns a function that brings it back. */
  failMaster(how: string): () => void {
    const { cluster } = this;
    const host = cluster.world.host('a');
    if (how === 'was partitioned') {
      cluster.cut('a', ['b', 'c']);
      this.node('a').view.setDown(['b', 'c']);
      return () => {
        cluster.world.network.heal();
        this.node('a').view.setDown([]);
      };
    }
    if (how === 'was paused') {
      // It handles requests queued at the end of the pause before any message from a peer.
      host.pause(6 * SECOND_MS + 1);
      return () => {};
    }
    host.crash(false);
    return () => cluster.start('a');
  }

  /** The value of the counter on each node. */
  get values(): number[] {
    return IDS.map((id) => Number(this.node(id).peek(this.counter).value));
  }
}

it.each(['was stopped', 'was paused', 'was partitioned'])(
  "a master that %s continues from its successor's state",
  (how) => {
    const fixture = new CounterFixture();
    const { cluster } = fixture;
    cluster.world.run(5 * SECOND_MS);
    fixture.increment(IDS, SECOND_MS);
    const recover = fixture.failMaster(how);
    fixture.setMasterDown(true);
    fixture.increment(['b', 'c'], 5 * SECOND_MS);
    expect(fixture.takeLock('b')).toBe(STATUS.OK);
    cluster.world.run(0.75 * SECOND_MS);
    recover();
    fixture.setMasterDown(false);
    expect(fixture.takeLock('a')).toBe(STATUS.EXISTS);
    fixture.increment(IDS, 5 * SECOND_MS);
    cluster.world.run(5 * SECOND_MS);
    const [value = 0] = fixture.values;
    expect(fixture.values).toEqual([value, value, value]);
    expect(value).toBeGreaterThanOrEqual(fixture.acknowledged);
  },
);

it('a node that returns does not take over from one that was left alone', () => {
  const fixture = new CounterFixture();
  const { cluster } = fixture;
  cluster.world.run(5 * SECOND_MS);
  const recover = fixture.failMaster('was stopped');
  fixture.setMasterDown(true);
  fixture.increment(['b'], 2 * SECOND_MS);
  cluster.world.run(SECOND_MS);
  // Its hints for a stop with it.
  cluster.world.host('b').crash(false);
  fixture.node('c').view.setDown(['a', 'b']);
  cluster.world.run(5 * SECOND_MS);
  recover();
  for (const id of ['a', 'c']) fixture.node(id).view.setDown(['b']);
  fixture.increment(['a'], 15 * SECOND_MS);
  cluster.world.run(5 * SECOND_MS);
  expect(fixture.acknowledged).toBeGreaterThan(500);
  expect(fixture.values[2]).toBeGreaterThanOrEqual(fixture.acknowledged);
});
