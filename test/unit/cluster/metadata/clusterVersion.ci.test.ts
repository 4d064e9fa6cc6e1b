/** Nodes of several releases, with real gossip and consensus in virtual time. */
import { describe, expect, test } from 'vitest';
import type { VersionRange } from '../../../../src/base/clusterVersion.js';
import { InputError } from '../../../../src/base/errors.js';
import { type Change, validateChange } from '../../../../src/topology/change.js';
import { memberOf, type Topology } from '../../../../src/topology/topology.js';
import { clusterVersionOf } from '../../../../src/topology/versions.js';
import { addressOf } from '../../../sim/memberNode.js';
import { type MetadataNode, startMetadataNode } from '../../../sim/metadataNode.js';
import { World } from '../../../sim/world.js';

const OLD = { lowest: 1, highest: 1 };
const NEW = { lowest: 1, highest: 2 };
const NEWER = { lowest: 2, highest: 3 };
const RAISE: Change = { kind: 'raiseVersion', clusterVersion: 2 };
const SETTLE_MS = 12_000;

/** The nodes a, b and c, which are the seeds, and a spare host d. */
class Releases {
  readonly world: World;
  /** The messages with which nodes have exited. */
  readonly exits = new Map<string, string>();
  readonly #nodes = new Map<string, MetadataNode>();

  constructor(releases: readonly VersionRange[], seed = 1) {
    this.world = new World(seed);
    for (const id of 'abcd') this.world.addHost(id);
    for (const [n, versions] of releases.entries()) this.start('abc'.charAt(n), versions);
    this.settle();
  }

  start(id: string, versions: VersionRange): void {
    const host = this.world.host(id);
    const join = [...'abc'].map((seed) => addressOf(this.world.host(seed)));
    const onFailure = (error: Error): void => {
      expect(error).toBeInstanceOf(InputError);
      this.exits.set(id, error.message);
      host.timers.after(0, () => host.crash(false));
    };
    host.crash(false);
    this.exits.delete(id);
    const release = `0.${versions.highest}.0`;
    this.#nodes.set(id, startMetadataNode(host, { join, versions, release, onFailure }));
  }

  settle(): void {
    this.world.run(SETTLE_MS);
  }

  raise(): void {
    this.#nodes.get('a')?.controller.metadata.propose(RAISE);
  }

  topology(id = 'a'): Topology {
    return this.#nodes.get(id)?.view.topology as Topology;
  }

  get versions(): number[] {
    return [...'abc'].map((id) => clusterVersionOf(this.topology(id)));
  }

  get members(): string {
    const { members } = this.topology().target;
    return members.map(({ id }) => id).join('');
  }
}

describe('a new cluster', () => {
  test.each([
    [[NEW, NEW, NEW], 2],
    [[NEW, OLD, NEW], 1],
    [[OLD, NEW, NEW], 1],
    [[NEWER, NEW, NEWER], 2],
  ])('of %j has version %i', (releases, version) => {
    expect(new Releases(releases).versions).toEqual([version, version, version]);
  });

  test('leaves out a node that is too new for the others', () => {
    const cluster = new Releases([OLD, OLD, NEWER]);
    expect(cluster.members).toBe('ab');
    expect([...cluster.exits.keys()]).toEqual(['c']);
  });
});

describe('the cluster version', () => {
  test('is raised only on request, once the last member is upgraded, and never lowered', () => {
    const cluster = new Releases([OLD, OLD, OLD]);
    for (const id of 'abc') {
      expect(validateChange(cluster.topology(), RAISE)).toMatch(/c supports version 1$/);
      cluster.start(id, NEW);
      cluster.settle();
    }
    expect(cluster.versions).toEqual([1, 1, 1]);
    cluster.raise();
    cluster.settle();
    expect(cluster.versions).toEqual([2, 2, 2]);
    expect(cluster.topology().epoch).toBe(1);
    const lower = { kind: 'raiseVersion', clusterVersion: 1 } as const;
    expect(validateChange(cluster.topology(), lower)).toMatch('cannot be lowered');
    expect(() => cluster.start('c', OLD)).toThrow('too old for the cluster sim');
  });

  function upgraded(seed?: number): Releases {
    const cluster = new Releases([OLD, OLD, OLD], seed);
    for (const id of 'abc') cluster.start(id, NEW);
    cluster.settle();
    return cluster;
  }

  test('is held by a member that was rolled back, also while it is down', () => {
    const cluster = upgraded();
    cluster.start('c', OLD);
    cluster.settle();
    cluster.world.host('c').crash(false);
    cluster.raise();
    cluster.settle();
    expect(cluster.versions).toEqual([1, 1, 1]);
  });

  test('reaches a member that was down, which exits if it was rolled back', () => {
    const cluster = upgraded();
    cluster.world.host('c').crash(false);
    cluster.raise();
    cluster.settle();
    cluster.start('c', OLD);
    cluster.settle();
    expect(cluster.exits.get('c')).toMatch(
      /too old for the cluster sim.* version 2.*newer release/,
    );
    expect(cluster.versions).toEqual([2, 2, 1]);
    cluster.start('c', NEW);
    cluster.settle();
    expect(cluster.versions).toEqual([2, 2, 2]);
  });

  test.each([0, 1_000, 1_002, 1_005, 3_000])(
    'either stays, or stops a node that was rolled back %i ms before the raise',
    (delayMs) => {
      const cluster = upgraded(delayMs + 1);
      cluster.start('c', OLD);
      cluster.world.run(delayMs);
      cluster.raise();
      cluster.settle();
      const isRaised = cluster.exits.has('c');
      expect(cluster.versions).toEqual(isRaised ? [2, 2, 1] : [1, 1, 1]);
      expect(memberOf(cluster.topology().target, 'c')?.versions).toEqual(isRaised ? NEW : OLD);
    },
  );
});

describe('a release that is too new for the cluster version', () => {
  const TOO_NEW = /too new for the cluster sim.* version 1.*raise-version.*stop all nodes/;

  test('is not rolled in, until the version is raised in its absence', () => {
    const cluster = new Releases([OLD, OLD, OLD]);
    for (const id of 'abc') cluster.start(id, NEW);
    cluster.settle();
    const before = memberOf(cluster.topology().target, 'c')?.versions;
    cluster.start('c', NEWER);
    cluster.settle();
    expect([...cluster.exits]).toEqual([['c', expect.stringMatching(TOO_NEW)]]);
    expect(memberOf(cluster.topology().target, 'c')?.versions).toEqual(before);
    cluster.raise();
    cluster.settle();
    cluster.start('c', NEWER);
    cluster.settle();
    expect([cluster.exits.size, cluster.versions]).toEqual([0, [2, 2, 2]]);
  });

  test.each([1, 2, 3])('takes over a stopped cluster, and raises its version (seed %i)', (seed) => {
    const cluster = new Releases([OLD, OLD, OLD], seed);
    cluster.world.host('c').crash(false);
    for (const id of 'abd') cluster.start(id, NEWER);
    cluster.settle();
    expect([cluster.members, cluster.versions]).toEqual(['abcd', [1, 1, 1]]);
    // A member that was forgotten in the upgrade stops none of the others.
    cluster.start('c', OLD);
    cluster.settle();
    cluster.start('c', NEWER);
    cluster.settle();
    expect([cluster.exits.size, cluster.versions]).toEqual([0, [2, 2, 2]]);
  });
});

test.each([
  [NEW, OLD, /too old .* version 2: it supports version 1\./],
  [OLD, NEWER, /too new .* version 1: it supports versions 2 to 3\..*raise-version/],
])('a cluster of %j does not admit a node of %j, which says why', (members, joiner, reason) => {
  const cluster = new Releases([members, members, members]);
  const before = cluster.topology();
  cluster.start('d', joiner);
  cluster.settle();
  expect(cluster.exits.get('d')).toMatch(reason);
  expect(cluster.topology()).toEqual(before);
});
