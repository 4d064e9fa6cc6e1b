/** Nodes without a data folder that are killed: who has forgotten everything does not count. */
import { setTimeout as wait } from 'node:timers/promises';
import { afterEach, describe, expect, it } from 'vitest';
import { slotOf } from '../../../src/base/slot.js';
import { connect } from '../../../src/client/index.js';
import { seen } from '../support/cluster.js';
import { endTrios, Trio } from '../support/trio.js';

const LIMIT = { timeout: 60_000, interval: 50 };
const CALLERS = 8;
const KILLS = 3;
const NAMES = 'abcde';

afterEach(endTrios);

/** Who owns a key, by number. */
async function ownersOf(trio: Trio, key: string): Promise<number[]> {
  const response = await fetch(`${trio.at(0).httpUrl}/cache/partitioning`);
  const { owners } = (await response.json()) as {
    owners: { from: number; to: number; owners: string[] }[];
  };
  const slot = slotOf(Buffer.from(key));
  const stretch = owners.find(({ from, to }) => from <= slot && slot <= to);
  return (stretch?.owners ?? []).map((name) => NAMES.indexOf(name));
}

/** How many counters a node has changed by itself. */
async function countedAt(trio: Trio, n: number): Promise<number> {
  const text = await (await fetch(`${trio.at(n).httpUrl}/metrics`)).text();
  const lines = text.split('\n').filter((line) => /^orlop_operations_total.*"incr"/.test(line));
  expect(lines.length).toBeGreaterThan(0);
  return lines.reduce((sum, line) => sum + Number(line.split(' ').at(-1)), 0);
}

/** One owner of a key goes away, as another one sees, and then a third loses what it had. */
async function loseTwo(five: Trio, away: number, lost: number, left: number): Promise<void> {
  await five.at(away).stop('SIGKILL');
  const view = [...NAMES].map((name, n) => `${name} ${n === away ? 'dead' : 'alive'}`);
  await seen(five.at(left), view.join(', '));
  await five.at(lost).stop('SIGKILL');
  await five.launch(lost);
}

/** Callers that write at `quorum`, and then want to see that at `quorum` wherever they ask. */
class Callers {
  readonly stale: string[] = [];
  reads = 0;
  #over = false;
  readonly #work: Promise<unknown>;

  constructor(trio: Trio) {
    this.#work = Promise.all(Array.from({ length: CALLERS }, (_, n) => this.#call(trio, n)));
  }

  async #call(trio: Trio, caller: number): Promise<void> {
    const client = connect(trio.servers.map(({ url }) => url));
    const known: string[] = [];
    for (let turn = 0; !this.#over; turn++) {
      const key = `${caller}/${turn}`;
      const options = { level: 'quorum', timeoutMs: 2_000 } as const;
      const wrote = await client.set(key, key, options).then(
        () => true,
        () => false,
      );
      if (wrote) known.push(key);
      for (const one of [known.at(-1), known[turn % Math.max(1, known.length)]]) {
        if (one === undefined) continue;
        const found = await client.get(one, options).catch(() => one);
        this.reads++;
        if (found !== one) this.stale.push(one);
      }
    }
    await client.close();
  }

  async end(): Promise<void> {
    this.#over = true;
    await this.#work;
  }
}

describe('a node that is killed and comes back with nothing', () => {
  it('makes no read at quorum miss anything, and counts again', async () => {
    const trio = await Trio.start(['--replicas', '3']);
    for (const n of [0, 1, 2]) expect(await trio.counts(n)).toBe(true);
    const callers = new Callers(trio);
    for (let kill = 0; kill < KILLS; kill++) {
      const victim = kill % 3;
      await wait(500);
      await trio.at(victim).stop('SIGKILL');
      await trio.launch(victim);
      await expect.poll(() => trio.counts(victim), LIMIT).toBe(true);
    }
    await callers.end();
    expect(callers.reads).toBeGreaterThan(100);
    expect(callers.stale).toEqual([]);
    // With one more gone, a majority needs the one that came back.
    await expect.poll(() => trio.put(0, 'before', 'here', 'quorum'), LIMIT).toBe(204);
    await trio.at(0).freeze();
    await expect.poll(() => trio.get(1, 'before', 'quorum'), LIMIT).toBe('here');
  });

  it('is a member again without a list, and counts once it has what there is', async () => {
    const trio = await Trio.start(['--replicas', '3']);
    const keys = Array.from({ length: 300 }, (_, n) => `key ${n}`);
    for (const key of keys) expect(await trio.put(1, key, 'here', 'quorum')).toBe(204);
    await trio.at(0).stop('SIGKILL');
    await trio.launch(0, []);
    await trio.settled();
    await expect.poll(() => trio.counts(0), LIMIT).toBe(true);
    for (const key of keys) expect(await trio.get(0, key)).toBe('here');
  });

  it.each(['multi-master', 'primary-replica'])(
    'is ready once others may do the same: %s',
    async (strategy) => {
      const trio = await Trio.start(['--replicas', '3', '--strategy', strategy]);
      const keys = Array.from({ length: 30_000 }, (_, n) => `key ${n}`);
      const options = { level: 'quorum', timeoutMs: 60_000 } as const;
      const client = connect(
        trio.servers.map(({ url }) => url),
        options,
      );
      await Promise.all(keys.map((key) => client.set(key, key)));
      await client.close();
      for (const n of [2, 1, 0]) {
        await trio.at(n).stop();
        await trio.launch(n);
        await expect.poll(() => trio.isReady(n), LIMIT).toBe(true);
      }
      const again = connect(trio.at(0).url, options);
      const found = await Promise.all(keys.map((key) => again.get(key)));
      await again.close();
      expect(found).toEqual(keys);
    },
  );

  it('waits for another owner that is away, and not for one that has lost as much', async () => {
    const five = await Trio.start(['--replicas', '3'], 5);
    const [away, lost, left] = (await ownersOf(five, 'key')) as [number, number, number];
    await expect.poll(() => five.put(left, 'key', 'here', 'all'), LIMIT).toBe(204);
    await loseTwo(five, away, lost, left);
    // Two of three have lost what they had: nobody can say what a majority has acknowledged.
    await expect.poll(() => five.get(lost, 'key'), LIMIT).toBe('here');
    expect(await five.counts(lost)).toBe(false);
    expect(await five.get(left, 'key', 'quorum')).toBeUndefined();
    // Until its link to the one that was started again stands, it refuses that.
    await expect.poll(() => five.put(left, 'key', 'there', 'quorum'), LIMIT).toBe(204);
    await five.launch(away);
    await expect.poll(() => five.get(left, 'key', 'quorum'), LIMIT).toBe('there');
    await expect.poll(() => five.counts(lost), LIMIT).toBe(true);
    await expect.poll(() => five.counts(away), LIMIT).toBe(true);
  });

  it('has others decide for it what depends on what is there', async () => {
    const five = await Trio.start(['--replicas', '3'], 5);
    const [first, away, left] = (await ownersOf(five, 'counter')) as [number, number, number];
    const count = async (n: number): Promise<number> => {
      const client = connect(five.at(n).url, { timeoutMs: 20_000 });
      const counted = await client.incr('counter');
      await client.close();
      return counted;
    };
    expect(await count(left)).toBe(1);
    await expect.poll(() => five.get(left, 'counter', 'all'), LIMIT).toBe('1');
    await loseTwo(five, away, first, left);
    await expect.poll(() => five.get(first, 'counter'), LIMIT).toBe('1');
    // It does not count while another one is away, whatever it has got back by now.
    expect(await five.counts(first)).toBe(false);
    for (let n = 2; n < 12; n++) expect(await count(n % 2 === 0 ? first : left)).toBe(n);
    expect(await countedAt(five, first)).toBe(0);
    await five.launch(away);
    await expect.poll(() => five.counts(first), LIMIT).toBe(true);
    await expect
      .poll(async () => (await count(left)) > 0 && (await countedAt(five, first)) > 0, LIMIT)
      .toBe(true);
  });

  it('holds up nothing that depends on what is there, though nobody can readmit it', async () => {
    const two = await Trio.start(['--replicas', '2'], 2);
    await two.at(1).stop('SIGKILL');
    await two.launch(1);
    await seen(two.at(0), 'a alive, b alive');
    const client = connect(two.at(0).url, { timeoutMs: 20_000 });
    const counters = Array.from({ length: 20 }, (_, n) => client.incr(`counter ${n}`));
    expect(await Promise.all(counters)).toEqual(counters.map(() => 1));
    await client.close();
    expect(await countedAt(two, 0)).toBe(20);
  });
});
