/** Cluster key rotation under load: no request fails and peer links are not re-established. */
import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { afterEach, expect, it } from 'vitest';
import { systemRandom } from '../../../src/base/random.js';
import { readInit } from '../../../src/cluster/transport/handshakeCodec.js';
import { InitiatorCipher } from '../../../src/cluster/transport/linkCipher.js';
import { LinkKeyring } from '../../../src/cluster/transport/linkKeyring.js';
import { ProxiedCluster } from '../support/proxiedCluster.js';
import { RawSocket } from '../support/rawSocket.js';

const LIMIT = { timeout: 60_000, interval: 100 };
const cleanups: (() => Promise<void> | void)[] = [];
afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
});

/** Writes and reads through all nodes. `stop` returns the failures. */
function startTraffic(nodes: ProxiedCluster): {
  stop: () => Promise<string[]>;
  rounds: () => number;
} {
  const failures: string[] = [];
  let [rounds, running] = [0, true];
  const worker = async (n: number): Promise<void> => {
    for (let round = 0; running; round++) {
      const [key, body] = [`known-${n}-${round % 50}`, `value-${n}-${round}`];
      const status = await nodes.put(n, key, body);
      const read = await nodes.get((n + 1) % 3, key);
      if (status !== 204 || read !== body)
        failures.push(`${key}: status ${status}, read ${read}, expected ${body}`);
      rounds++;
    }
  };
  const all = Promise.all([0, 1, 2].map(worker));
  const stop = async (): Promise<string[]> => {
    running = false;
    await all;
    return failures;
  };
  return { stop, rounds: () => rounds };
}

it('the cluster key is rotated without interruption', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'orlop-rotated-'));
  cleanups.push(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'keys');
  const [old, next] = [randomBytes(32), randomBytes(32)];
  const write = (...keys: Buffer[]): void =>
    writeFileSync(file, keys.map((key) => key.toString('base64')).join('\n'), { mode: 0o600 });
  write(old);
  const nodes = new ProxiedCluster();
  cleanups.push(() => nodes.stop());
  await nodes.start(['--cluster-key-file', file]);
  const { proxy, servers } = nodes;
  const handshakes = (): Buffer[] =>
    proxy.messages.filter((message) => readInit(message) !== undefined);
  // All links are up once every node has forwarded requests to every other.
  const traffic = startTraffic(nodes);
  await expect.poll(traffic.rounds, LIMIT).toBeGreaterThan(100);
  const before = handshakes().length;
  for (const [step, keys] of [[old, next], [next, old], [next]].entries()) {
    write(...keys);
    for (const server of servers) {
      const read = (): number => server.output().match(/cluster keys reloaded/g)?.length ?? 0;
      await expect.poll(read, LIMIT).toBe(step + 1);
    }
    const rounds = traffic.rounds();
    await expect.poll(traffic.rounds, LIMIT).toBeGreaterThan(rounds + 30);
  }
  await wait(200);
  expect(await traffic.stop()).toEqual([]);
  // A link may drop for unrelated reasons, but a rotation bug would reconnect all of them.
  expect(handshakes().length - before).toBeLessThan(before / 2);
  expect([proxy.count('known-'), proxy.count('value-')]).toEqual([0, 0]);
  // The I/O threads must have the new key too. Use several connections to reach each thread.
  for (let n = 0; n < 6; n++) {
    expect(await tryHandshake(servers[n % 3]?.url ?? '', old)).toBe(4401);
    expect(await tryHandshake(servers[n % 3]?.url ?? '', next)).toBe('replied');
  }
});

/** Starts a handshake with `key`. Returns the close code, or `replied` if the node accepts it. */
async function tryHandshake(url: string, key: Uint8Array): Promise<number | 'replied'> {
  const { socket, closed } = await RawSocket.open(url);
  socket.removeAllListeners('message');
  const replied = new Promise<'replied'>((resolve) => {
    socket.on('message', () => resolve('replied'));
  });
  const send = (message: Uint8Array): void => socket.send(message);
  const keys = new LinkKeyring([key], 'orlop');
  new InitiatorCipher({ keys, random: systemRandom, send }, () => {}).startHandshake();
  const outcome = await Promise.race([replied, closed.then(({ code }) => code)]);
  socket.terminate();
  return outcome;
}
