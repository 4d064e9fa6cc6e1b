/** Counters and conditions, while the owner that decides them is away and when it is back. */
import { expect, it } from 'vitest';
import { STATUS } from '../../src/protocol/status.js';
import { FLAG_IF_ABSENT, LEVEL_ONE, OP_INCR, OP_SET } from '../../src/protocol/wire.js';
import type { DataNode } from './dataNode.js';
import { Scene, SECOND_MS } from './scene.js';

const IDS = ['a', 'b', 'c'];
const STEP_MS = 20;

/** Three owners of a counter and of a lock that are decided by `a`. */
class Decisions {
  readonly scene = new Scene(...IDS);
  readonly counter = this.#keyOf('counter');
  readonly lock = this.#keyOf('lock');
  acknowledged = 0;

  #keyOf(name: string): string {
    const { view } = this.node('a');
    const keys = Array.from({ length: 100 }, (_, n) => `${name} ${n}`);
    return keys.find((key) => view.route(Buffer.from(key))[0]?.id === 'a') ?? '';
  }

  node(id: string): DataNode {
    return this.scene.nodes.get(id) as DataNode;
  }

  /** Clients count on these nodes in turn for so long. */
  count(ids: readonly string[], forMs: number): void {
    for (let n = 0; n < forMs / STEP_MS; n++) {
      const request = { opcode: OP_INCR, key: this.counter, level: LEVEL_ONE };
      this.node(ids[n % ids.length] ?? '').ask(
        { ...request, deadlineMs: SECOND_MS },
        (response) => {
          if (response.status === STATUS.OK) this.acknowledged++;
        },
      );
      this.scene.world.run(STEP_MS);
    }
  }

  /** Tries to take the lock on a node until that can tell; the status of the answer. */
  take(id: string): number | undefined {
    let told: number | undefined;
    const request = { opcode: OP_SET, flags: FLAG_IF_ABSENT, key: this.lock, value: id };
    for (let tries = 0; told === undefined || told === STATUS.UNAVAILABLE; tries++) {
      if (tries > 20) break;
      this.node(id).ask({ ...request, deadlineMs: SECOND_MS }, ({ status }) => {
        told = status;
      });
      this.scene.world.run(SECOND_MS / 4);
    }
    return told;
  }

  /** Has the others see `a` go, and come back. */
  away(isAway: boolean): void {
    for (const id of ['b', 'c']) this.node(id).view.setAway(isAway ? ['a'] : []);
  }

  /** Has `a` go in one of three ways; what is returned has it come back. */
  lose(how: string): () => void {
    const { scene } = this;
    const host = scene.world.host('a');
    if (how === 'was cut off') {
      scene.cut('a', ['b', 'c']);
      this.node('a').view.setAway(['b', 'c']);
      return () => {
        scene.world.network.mend();
        this.node('a').view.setAway([]);
      };
    }
    if (how === 'stood still') {
      // What it is asked in the last moment it does before it hears anything.
      host.pause(6 * SECOND_MS + 1);
      return () => {};
    }
    host.crash(false);
    return () => scene.start('a');
  }

  /** What the counter has come to on each node. */
  get values(): number[] {
    return IDS.map((id) => Number(this.node(id).holds(this.counter).value));
  }
}

it.each(['was stopped', 'stood still', 'was cut off'])(
  'who %s goes on from what others decided',
  (how) => {
    const decisions = new Decisions();
    const { scene } = decisions;
    scene.world.run(5 * SECOND_MS);
    decisions.count(IDS, SECOND_MS);
    const comeBack = decisions.lose(how);
    decisions.away(true);
    decisions.count(['b', 'c'], 5 * SECOND_MS);
    expect(decisions.take('b')).toBe(STATUS.OK);
    scene.world.run(0.75 * SECOND_MS);
    comeBack();
    decisions.away(false);
    expect(decisions.take('a')).toBe(STATUS.EXISTS);
    decisions.count(IDS, 5 * SECOND_MS);
    scene.world.run(5 * SECOND_MS);
    const [value = 0] = decisions.values;
    expect(decisions.values).toEqual([value, value, value]);
    // While it is taken over, two may decide at a time.
    expect(value).toBeGreaterThan(0.99 * decisions.acknowledged);
  },
);
