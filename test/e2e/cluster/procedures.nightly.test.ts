/**
 * The procedures of docs/operating/, one after the other, on clusters with cache keys,
 * strong keys and a held lock. bootstrapExpect.nightly.test.ts does it for `--bootstrap-expect`.
 */
import { randomBytes } from 'node:crypto';
import { readdirSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import type { StatusDocument } from '../../../src/protocol/http/clusterDocuments.js';
import { tempDir } from '../../support/tempDir.js';
import { waitFor } from '../../support/waitFor.js';
import { orlop } from '../support/cli.js';
import { fetchNodes, NO_IO_THREADS } from '../support/cluster.js';
import {
  expectCacheKeys,
  expectContents,
  KEYS,
  writeCacheKeys,
  writeContents,
} from '../support/contents.js';
import { fetchMetric, fetchStatus } from '../support/documents.js';
import type { TestServer } from '../support/server.js';
import { TestCluster } from '../support/testCluster.js';
import { withClient } from '../support/withClient.js';

const NAMES = 'abcdefgh';

/** A cluster whose nodes are addressed by name. */
class Operator {
  cluster!: TestCluster;
  token = 0n;

  node(name: string): TestServer {
    return this.cluster.at(NAMES.indexOf(name));
  }

  gossipPort(name: string): number {
    return this.cluster.ports[NAMES.indexOf(name)] ?? 0;
  }

  start(name: string, seeds: string, ...flags: string[]): Promise<TestServer> {
    const ports = [...seeds].map((seed) => this.gossipPort(seed));
    return this.cluster.launch(NAMES.indexOf(name), ports, flags);
  }

  status(name: string): Promise<StatusDocument> {
    return fetchStatus(this.node(name));
  }

  try(name: string, ...args: string[]) {
    return orlop([...args, '--url', this.node(name).url, '--timeout', '60s']);
  }

  /** Repeats an `orlop cluster` command until the cluster accepts it. */
  async run(name: string, ...args: string[]): Promise<void> {
    const attempt = () => this.try(name, 'cluster', ...args);
    await waitFor(async () => expect(await attempt()).toMatchObject({ code: 0 }));
  }

  /** Waits until exactly these nodes are the members, are ready and vote, and nothing migrates. */
  async waitUntilSettled(names: string): Promise<void> {
    const indexes = [...names].map((name) => NAMES.indexOf(name));
    await this.cluster.waitForTopology(indexes);
    await this.cluster.waitUntilReady(indexes);
    await waitFor(async () => {
      for (const { voters, learners, leader } of (await this.status(names.charAt(0))).shards) {
        expect(voters.filter((voter) => names.includes(voter))).toEqual(voters);
        expect([voters.length, learners]).toEqual([Math.min(3, names.length), []]);
        expect(leader).not.toBeNull();
      }
    });
  }

  async expectIntact(names: string): Promise<void> {
    await this.waitUntilSettled(names);
    await expectContents(this.node(names.slice(-1)), this.token);
  }
}

describe('with data directories', () => {
  const folder = tempDir();
  const keyFile = join(folder, 'keys');
  const [oldKey = '', newKey = ''] = [0, 1].map(() => randomBytes(32).toString('base64'));
  const writeKeys = (...keys: string[]): void =>
    writeFileSync(keyFile, keys.join('\n'), { mode: 0o600 });
  const operator = new Operator();
  const setAsideBy = (name: string): string[] => {
    const setAside = join(folder, name, 'set-aside');
    return readdirSync(setAside).map((file) => join(setAside, file));
  };

  beforeAll(async () => {
    writeKeys(oldKey);
    const flags = (name: string): string[] => [
      ...['--data-dir', join(folder, name), '--data-file-size', '1mb', '--max-value', '64kb'],
      ...['--cluster-key-file', keyFile, '--strong-shards', '2'],
    ];
    operator.cluster = await TestCluster.prepare(flags, 6);
    return () => operator.cluster.stop();
  });

  it('a single node grows to three, even if the new nodes start first', async () => {
    operator.token = await writeContents(await operator.start('a', ''));
    await operator.node('a').stop();
    const [b] = await Promise.all([operator.start('b', 'abc'), operator.start('c', 'abc')]);
    const readiness = async () => (await fetch(`${b.httpUrl}/readyz`)).text();
    await expect.poll(readiness).toContain(`for 127.0.0.1:${operator.gossipPort('a')} to respond`);
    await operator.start('a', 'abc');
    await operator.expectIntact('abc');
  });

  it('the nodes restart one at a time', async () => {
    for (const name of 'abc') {
      await operator.node(name).stop();
      await operator.start(name, 'abc', ...NO_IO_THREADS);
      await operator.cluster.waitUntilReady([NAMES.indexOf(name)]);
    }
    await operator.expectIntact('abc');
  });

  it('the cluster key is rotated', async () => {
    for (const [step, keys] of [[oldKey, newKey], [newKey, oldKey], [newKey]].entries()) {
      writeKeys(...keys);
      for (const name of 'abc') {
        const reloads = () => operator.node(name).output().split('cluster keys reloaded').length;
        await expect.poll(reloads).toBe(step + 2);
      }
    }
    await operator.expectIntact('abc');
  });

  it('a clear removes only the cache keys', async () => {
    await waitFor(() => withClient(operator.node('b'), (client) => client.clear()));
    expect(await operator.cluster.get(2, KEYS[0] ?? '')).toBeUndefined();
    await writeCacheKeys(operator.node('a'));
    await operator.expectIntact('abc');
  });

  it('a second cluster is reported, and is added only with its strong keys set aside', async () => {
    const alone = await operator.start('d', '');
    await waitFor(() => withClient(alone, ({ strong }) => strong.set('only on d', 1)));
    await alone.stop();
    const d = await operator.start('d', 'abc');
    for (const node of [operator.node('a'), d]) {
      await expect.poll(node.output).toMatch(/"error".*a second cluster has the same name/);
      await expect.poll(() => fetchMetric(node, 'orlop_cluster_foreign_nodes')).toBeGreaterThan(0);
    }
    const issues = async () => (await operator.status('a')).health.issues;
    await expect.poll(issues).toContain('d is in another cluster with the same name');
    const address = `127.0.0.1:${operator.gossipPort('d')}`;
    const refusal = async () => (await operator.try('a', 'cluster', 'add', address)).stderr;
    await expect.poll(refusal).toContain('the node has strong keys or locks');
    await operator.run('a', 'add', address, '--discard-strong-keys');
    await operator.expectIntact('abcd');
    const [file = ''] = setAsideBy('d');
    expect(await operator.try('a', 'restore', file, '--merge')).toMatchObject({ code: 0 });
    expect(await waitFor(() => withClient(d, ({ strong }) => strong.get('only on d')))).toBe(1);
  });

  it('weights and the migration rate change', async () => {
    await operator.run('a', 'set-rate', '64mb');
    await operator.run('a', 'set-weight', 'd', '3');
    await operator.expectIntact('abcd');
    await operator.run('a', 'rebalance');
    await operator.expectIntact('abcd');
  });

  it('a node is decommissioned', async () => {
    await operator.run('d', 'leave');
    expect((await operator.node('d').exited).code).toBe(0);
    await operator.expectIntact('abc');
  });

  it('a new node succeeds one that was stopped', async () => {
    await operator.node('c').stop();
    await operator.start('e', 'ab');
    await operator.expectIntact('abe');
  });

  it('a standby replaces a dead node', async () => {
    await operator.start('f', 'ab', '--weight', '0');
    await operator.cluster.waitForTopology([0, 1, 4, 5]);
    await operator.node('b').stop('SIGKILL');
    await operator.run('a', 'replace', 'b', 'f');
    await operator.expectIntact('aef');
  });

  it('a dead node is forgotten', async () => {
    await operator.node('e').stop('SIGKILL');
    await operator.run('a', 'forget', 'e', '--force');
    await operator.expectIntact('af');
  });

  it('a lost majority is recovered, and the reset shards are set aside', async () => {
    const a = operator.node('a');
    await operator.node('f').stop('SIGKILL');
    await operator.run('a', 'recover', 'f');
    await expectCacheKeys(a);
    await operator.run('a', 'reset-shard', 'all', '--confirm', '0,1');
    await operator.waitUntilSettled('a');
    const readAll = () =>
      waitFor(() => withClient(a, ({ strong }) => Promise.all(KEYS.map((key) => strong.get(key)))));
    expect(await readAll()).toEqual(KEYS.map(() => undefined));
    for (const file of setAsideBy('a'))
      expect(await operator.try('a', 'restore', file, '--merge')).toMatchObject({ code: 0 });
    expect(await readAll()).toEqual(KEYS);
    operator.token = await withClient(a, async (client) => {
      const { version = 0n } = (await client.strong.getWithMeta('held lock')) ?? {};
      expect(version).toBeGreaterThan(operator.token);
      return version;
    });
  });

  it('a former member returns without its cluster files', async () => {
    for (const file of ['cluster.memory', 'cluster.raft'])
      renameSync(join(folder, 'f', file), join(folder, `f.${file}`));
    await operator.start('f', 'a');
    await operator.expectIntact('af');
  });
});

describe('without data directories', () => {
  const operator = new Operator();

  beforeAll(async () => {
    const flags = ['--partitioner', 'range', '--strong-shards', '2'];
    operator.cluster = await TestCluster.prepare(flags, 4);
    return () => operator.cluster.stop();
  });

  it('nodes join a running one, and the status warns that it has no seeds', async () => {
    const a = await operator.start('a', '');
    const isLocked = await withClient(a, async (client) => (await client.lock('first')).token > 0n);
    expect(isLocked).toBe(true);
    operator.token = await writeContents(a);
    await Promise.all([operator.start('b', 'a'), operator.start('c', 'a')]);
    await operator.expectIntact('abc');
    const warnings = async () => (await operator.status('b')).health.warnings;
    await expect.poll(warnings).toEqual([expect.stringMatching(/^a has neither --join nor/)]);
  });

  it('that node restarts, and never serves strong keys of its own', async () => {
    await operator.node('a').stop();
    await expectContents(await operator.start('a', ''), operator.token);
    await operator.expectIntact('abc');
  });

  it('a range is split', async () => {
    await operator.run('b', 'split', 'key 2');
    const { httpUrl } = operator.node('b');
    const partitioning = async () => (await fetch(`${httpUrl}/cache/partitioning`)).json();
    await expect.poll(partitioning).toMatchObject({ partitions: 2 });
    await operator.expectIntact('abc');
  });

  it('a node resigns for a new one', async () => {
    await operator.start('d', 'ab');
    await operator.waitUntilSettled('abcd');
    await operator.node('c').stop();
    await operator.expectIntact('abd');
  });

  it('a node that crashed is removed after replace-after', async () => {
    await operator.start('c', 'ab');
    await operator.waitUntilSettled('abcd');
    // The setting of the controller decides, which is the live member with the lowest name.
    await operator.node('a').stop();
    await operator.start('a', 'bc', '--replace-after', '10s');
    await operator.waitUntilSettled('abcd');
    await operator.node('d').stop('SIGKILL');
    const members = async () => (await fetchNodes(operator.node('a'))).topology?.members.length;
    await expect.poll(members).toBe(3);
    await operator.expectIntact('abc');
  });
});
