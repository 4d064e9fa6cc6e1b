/** Turns a cycle of commands into load on a server. */
import { seededRandom } from '../../src/base/random.js';
import type { Binary } from '../lib/binaries.js';
import type { Defer } from '../lib/cleanup.js';
import { encodeCommands } from '../lib/respCalls.js';
import { Connection } from './connection.js';
import { type Cycle, createFixtures, expand, fixturesOf, type Words } from './examples.js';

/** Generates load for about `ms`, and resolves with the number of operations. */
export type Load = (ms: number) => Promise<number>;

/** The server under load. */
export interface Target {
  readonly binary?: Binary;
  readonly port: number;
  /** In a cluster, the keys of a cycle get a hash tag, since some commands need one slot. */
  readonly isCluster: boolean;
}

/** Creates its data and connections, and defers their removal. */
export type Workload = (target: Target, defer: Defer) => Promise<Load>;

export interface Shape {
  readonly connections: number;
  /** The commands that a connection sends in one write, before it waits for their replies. */
  readonly depth: number;
  /** The number of keys of each fixture; at least `connections`. */
  readonly keys: number;
  /** The number of passes through the cycle that are encoded; at least `keys`. */
  readonly passes: number;
  /** Replaces the 100-byte value. */
  readonly value?: string;
}

export const DEFAULT_SHAPE: Shape = { connections: 20, depth: 16, keys: 10_000, passes: 10_000 };
const KEYS_PER_FIXTURE_BATCH = 100;
/** Every server gets the same requests. */
const SEED = 1;

const idOf = ({ isCluster }: Target, n: number): string => (isCluster ? `{${n}}` : `${n}`);

/** Runs the commands of each of `keys` ids. One connection would be slow at level `quorum`. */
export async function forEachId(target: Target, keys: number, commandsOf: (id: string) => Words[]) {
  let next = 0;
  const work = async (): Promise<void> => {
    const connection = await Connection.open(target.port);
    try {
      while (next < keys) {
        const length = Math.min(KEYS_PER_FIXTURE_BATCH, keys - next);
        const commands = Array.from({ length }, () => commandsOf(idOf(target, next++))).flat();
        if (commands.length > 0) await connection.send(encodeCommands(commands), commands.length);
      }
    } finally {
      connection.close();
    }
  };
  await Promise.all(Array.from({ length: Math.min(keys, DEFAULT_SHAPE.connections) }, work));
}

/** They are deleted key by key, because the sweep after a `FLUSHALL` would burden the next row. */
export async function loadFixtures(
  target: Target,
  defer: Defer,
  names: readonly string[],
  { keys, value }: Pick<Shape, 'keys' | 'value'>,
): Promise<void> {
  defer(() => forEachId(target, keys, (id) => names.map((name) => ['DEL', `${name}:${id}`])));
  await forEachId(target, keys, (id) => createFixtures(names, id, value));
}

/**
 * The writes of each connection, which it repeats. Each has keys of its own, in random order, so
 * that no other connection finds a key in the middle of a cycle.
 */
function encodeBatches(target: Target, cycle: Cycle, shape: Shape): Buffer[][] {
  const { connections, depth, keys, passes, value } = shape;
  const random = seededRandom(SEED);
  const ids = Array.from({ length: keys }, (_, n) => ({
    id: idOf(target, n),
    order: random.fraction(),
  }))
    .sort((a, b) => a.order - b.order)
    .map(({ id }) => id);
  const idsEach = Math.floor(keys / connections);
  // A multiple of the depth, so that the last batch ends with a whole cycle.
  const passesEach = depth * Math.ceil(passes / connections / depth);
  return Array.from({ length: connections }, (_, connection) => {
    const commands = Array.from({ length: passesEach }, (_, pass) =>
      expand(cycle, ids[connection * idsEach + (pass % idsEach)] as string, random, value),
    ).flat();
    return Array.from({ length: commands.length / depth }, (_, batch) =>
      encodeCommands(commands.slice(batch * depth, (batch + 1) * depth)),
    );
  });
}

/** Runs the callers concurrently, each at least once. An operation is one call. */
export function closedLoop(callers: readonly (() => Promise<unknown>)[]): Load {
  return async (ms) => {
    const endMs = performance.now() + ms;
    let calls = 0;
    await Promise.all(
      callers.map(async (call) => {
        do {
          await call();
          calls++;
        } while (performance.now() < endMs);
      }),
    );
    return calls;
  };
}

/** An operation is one command of the cycle. */
export function cycleWorkload(cycle: Cycle, changes: Partial<Shape> = {}): Workload {
  const shape = { ...DEFAULT_SHAPE, ...changes };
  return async (target, defer) => {
    await loadFixtures(target, defer, fixturesOf(cycle), shape);
    const callers: (() => Promise<void>)[] = [];
    for (const batches of encodeBatches(target, cycle, shape)) {
      const connection = await Connection.open(target.port);
      defer(() => connection.close());
      let next = 0;
      callers.push(() => connection.send(batches[next++ % batches.length] as Buffer, shape.depth));
    }
    const load = closedLoop(callers);
    return async (ms) => shape.depth * (await load(ms));
  };
}
