/** Blocks and wakes connections at random, on Orlop and on Redis, and compares the replies. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished } from 'vitest';
import { seededRandom } from '../../../src/base/random.js';
import { countBlocked } from '../../support/blockedClients.js';
import { openClient } from '../../support/openClient.js';
import { startRedis } from '../../support/redisServer.js';
import type { RespClient } from '../../support/respClient.js';
import { seed } from '../../support/seed.js';
import { Draw } from './draw.js';

const CONNECTIONS = 7;
const SETTLE_MS = 30_000;

class Side {
  /** By connection: its replies so far, and whether it awaits another. */
  readonly replies: string[][] = [];
  readonly isBusy: boolean[] = [];
  readonly #clients: RespClient[] = [];
  readonly #ids: number[] = [];
  readonly #observers: RespClient[] = [];

  async open(ports: readonly number[]): Promise<this> {
    for (const port of ports) this.#observers.push(await openClient(port));
    for (let n = 0; n < CONNECTIONS; n++) {
      const client = await openClient(ports[n % ports.length] as number, n % 2 === 0 ? 2 : 3);
      this.#clients.push(client);
      this.#ids.push((await client.call('CLIENT', 'ID')) as number);
      this.replies.push([]);
      this.isBusy.push(false);
    }
    return this;
  }

  get busyCount(): number {
    return this.isBusy.filter(Boolean).length;
  }

  send(n: number, lines: readonly string[]): void {
    this.isBusy[n] = true;
    this.#clients[n]?.pipeline(lines.map((line) => line.split(' '))).then(
      (frames) => {
        this.replies[n]?.push(frames.map(({ raw }) => raw).join(''));
        this.isBusy[n] = false;
      },
      // The test has failed and closed the connection.
      () => undefined,
    );
  }

  async unblock(n: number, reason: string): Promise<void> {
    const observer = this.#observers[n % this.#observers.length] as RespClient;
    expect(await observer.call('CLIENT', 'UNBLOCK', this.#ids[n] as number, reason)).toBe(1);
  }

  /** Waits until all connections without a reply are blocked, and there are `count` of them. */
  async settle(count?: number): Promise<void> {
    for (const endMs = Date.now() + SETTLE_MS; Date.now() < endMs; await sleep(1)) {
      const { busyCount } = this;
      const blocked = await countBlocked(...this.#observers);
      if (blocked === busyCount && blocked === (count ?? blocked)) return;
    }
  }
}

/** Each fills at most one awaited key, since Redis alone serves several keys in a fixed order. */
function drawLines(draw: Draw, step: number, prefix: string): string[] {
  const name = (): string => draw.pick(['a', 'b', 'c']);
  const slot = name();
  const [key, own] = [`${prefix}{${slot}}`, `${prefix}{${slot}}own`];
  const keys = [...new Set(draw.some(() => `${prefix}{${name()}}`, 1, 3))];
  const values = Array.from({ length: draw.between(1, 3) }, (_, n) => `${step}.${n}`);
  const count = `COUNT ${draw.between(1, 2)}`;
  return draw.pick([
    [`${draw.pick(['BLPOP', 'BRPOP', 'BLPOP', 'BZPOPMIN', 'BZPOPMAX'])} ${keys.join(' ')} 0`],
    [`BLPOP ${key} 0`, 'PING'],
    [`BLMPOP 0 ${keys.length} ${keys.join(' ')} RIGHT ${count}`],
    [`BZMPOP 1000 ${keys.length} ${keys.join(' ')} MAX ${count}`],
    [draw.pick([`BLMOVE ${key} ${key}done LEFT RIGHT 0`, `BRPOPLPUSH ${key} ${key}done 0`])],
    [`RPUSH ${key} ${values.join(' ')}`],
    [`ZADD ${key} ${values.map((value) => `${draw.between(0, 9)} ${value}`).join(' ')}`],
    [`RPUSH ${own} ${values.join(' ')}`, draw.pick([`RENAME ${own} ${key}`, `COPY ${own} ${key}`])],
    [`RPUSH ${own} ${step}`, `LMOVE ${own} ${key} LEFT LEFT`],
    ['MULTI', `RPUSH ${key} ${values.join(' ')}`, `BLPOP ${key} 0`, 'EXEC'],
    [`EVAL return(redis.pcall('lpush',KEYS[1],ARGV[1])) 1 ${key} ${step}`],
    [`DEL ${key}`],
  ]);
}

/**
 * Whether `lines` could give the wrong type to a key of `blocked` other than its last. When a later
 * key fills, Redis runs the whole command again, which fails. Orlop runs it for that key
 * (docs/internals/store.md#waiters).
 */
function mistypesEarlierKey(lines: readonly string[], blocked: string): boolean {
  const keysOf = (text: string): string[] => text.split(' ').filter((word) => word.endsWith('}'));
  const text = lines.join(' ');
  const fillsOtherType = (blocked.startsWith('BZ') ? /\b[LR]PUSH/i : /ZADD/).test(text);
  const earlierKeys = keysOf(blocked).slice(0, -1);
  return fillsOtherType && keysOf(text).some((key) => earlierKeys.includes(key));
}

/** The connections take turns among the `ports`, which belong to one node or cluster. */
export async function compareWaiters(ports: number[], steps: number, replay: string, tag = '0') {
  const redis = await startRedis([]);
  onTestFinished(() => redis.stop());
  const [ours, theirs] = [await new Side().open(ports), await new Side().open([redis.port])];
  const draw = new Draw(seededRandom(seed + Number(tag)));
  const history: string[] = [];
  /** By connection. */
  const lastSent: string[] = [];
  for (let step = 0; step < steps || theirs.busyCount > 0; step++) {
    const n = draw.between(0, CONNECTIONS - 1);
    if (!theirs.isBusy[n] && step < steps) {
      const lines = drawLines(draw, step, `waited${tag}`);
      if (lastSent.some((sent, at) => theirs.isBusy[at] && mistypesEarlierKey(lines, sent)))
        continue;
      lastSent[n] = lines.join(' ');
      history.push(`${n}: ${lines.join('; ')}`);
      for (const side of [ours, theirs]) side.send(n, lines);
    } else if (theirs.isBusy[n] && (draw.chance(0.3) || step >= steps)) {
      const reason = draw.pick(['timeout', 'ERROR']);
      history.push(`${n}: unblocked`);
      for (const side of [ours, theirs]) await side.unblock(n, reason);
    } else continue;
    await theirs.settle();
    await ours.settle(theirs.busyCount);
    expect(ours.replies, [...history.slice(-30), replay].join('\n')).toEqual(theirs.replies);
    // The waiters of different nodes are ordered by the milliseconds of their clocks.
    if (ports.length > 1) await sleep(2);
  }
}
