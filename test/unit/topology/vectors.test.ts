import { readFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { packageFile } from '../../../src/base/packageRoot.js';
import { slotOf } from '../../../src/base/slot.js';
import { digestOf } from '../../../src/topology/murmur.js';
import { loadsOf, ownersOf, placementOf } from '../../../src/topology/placement.js';
import type { Member } from '../../../src/topology/topology.js';
import {
  decodeTopology,
  encodeTopology,
  topologyDigest,
} from '../../../src/topology/topologyCodec.js';
import { layout, member } from '../cluster/support/clusters.js';
import { bytesOf, fieldOf, numberOf, vectorsOf } from '../protocol/support/vectors.js';

const PAGES = ['test/unit/topology/vectors.md'];
const slotPage = readFileSync(packageFile('docs', 'reference', 'vectors.md'), 'utf8');

/** Parses a member of a placement vector: `id*weight/zone`. */
function memberOf(text: string): Member {
  const [, id = '', weight = '1', zone = ''] =
    /^([\w.-]+)(?:\*(\d+))?(?:\/(\w+))?$/.exec(text) ?? [];
  return member(id, { weight: Number(weight), zone });
}

/** Formats a member as in the topology vectors. */
function textOf({ id, host, port, gossipPort, weight, zone }: Member): string {
  const share = weight === 1 ? '' : `*${weight}`;
  return `${id}@${host}:${port}/${gossipPort}${share}${zone === '' ? '' : `/${zone}`}`;
}

describe('the vectors of slots, topologies and placements', () => {
  const slots = [...slotPage.matchAll(/^\| `([^`]+)` \| (\d+) \|$/gm)];

  test.each(slots.map((match) => [match[1] ?? '', Number(match[2])] as const))(
    'match the slot of %s',
    (key, slot) => {
      expect(slotOf(new TextEncoder().encode(key))).toBe(slot);
    },
  );

  test('cover slots, topologies and placements', () => {
    expect(slots.length).toBeGreaterThan(5);
    expect(vectorsOf('configuration', PAGES).length).toBeGreaterThan(1);
    expect(vectorsOf('placement', PAGES).length).toBeGreaterThan(2);
  });

  test.each(vectorsOf('configuration', PAGES))('match the encoding of $name', (vector) => {
    const bytes = bytesOf(vector);
    const topology = decodeTopology(bytes);
    expect(encodeTopology(topology)).toEqual(bytes);
    expect(topologyDigest(topology)).toBe(fieldOf(vector, 'digest'));
    expect(topology.version).toBe(numberOf(vector, 'number'));
    expect(topology.epoch).toBe(numberOf(vector, 'epoch'));
    expect(topology.strategy).toBe(fieldOf(vector, 'strategy'));
    expect(topology.partitioner).toBe(fieldOf(vector, 'partitioner'));
    expect(topology.target.replicas).toBe(numberOf(vector, 'replicas'));
    const members = topology.target.members.map(textOf).join(' ');
    expect(members).toBe(fieldOf(vector, 'members'));
  });

  test.each(vectorsOf('placement', PAGES))('match the owners of $name', (vector) => {
    const members = (fieldOf(vector, 'members') ?? '').split(' ').map(memberOf);
    const placement = placementOf(layout(members, numberOf(vector, 'replicas')), 'hash');
    for (const entry of (fieldOf(vector, 'owners') ?? '').split(' ')) {
      const [slot, ids] = entry.split('=');
      const owners = ownersOf(placement, Number(slot)).map(({ id }) => id);
      expect(owners.join(), `slot ${slot}`).toBe(ids);
    }
    expect([...loadsOf(placement)].join(' ')).toBe(fieldOf(vector, 'loads'));
    const bytes = Uint8Array.from(placement.owners, (owner) => owner);
    const pairs = Uint8Array.from({ length: 2 * bytes.length }, (_, at) =>
      at % 2 === 0 ? (bytes[at / 2] as number) : 0,
    );
    expect(digestOf(pairs)).toBe(fieldOf(vector, 'digest'));
  });
});
