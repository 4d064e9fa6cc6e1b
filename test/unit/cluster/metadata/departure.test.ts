import { describe, expect, test } from 'vitest';
import { addressOf } from '../../../sim/memberNode.js';
import { type SeatedNode, type SeatOptions, startSeated } from '../../../sim/seatedNode.js';
import { World } from '../../../sim/world.js';

/** So many nodes that have founded a cluster. */
function cluster(count: number, options: SeatOptions = {}) {
  const world = new World(count);
  const hosts = Array.from({ length: count }, () => world.addHost());
  const join = hosts.map(addressOf);
  const nodes = hosts.map((host) => startSeated(host, { ...options, join }));
  world.run(20_000);
  return { world, hosts, nodes: nodes as [SeatedNode, SeatedNode, ...SeatedNode[]] };
}

/** Members as a node has them: `a b*0 c!`, with weights that are not 1, and who is passed over. */
function membersOf({ view }: SeatedNode): string {
  const members = view.configuration?.layout.members ?? [];
  const words = members.map(({ id, weight, passedOver }) => {
    return `${id}${weight === 1 ? '' : `*${weight}`}${passedOver ? '!' : ''}`;
  });
  return words.join(' ');
}

describe('a node that is to leave', () => {
  test('refuses where nobody would be left to own anything', () => {
    const { world, nodes } = cluster(3);
    for (const id of ['n2', 'n3']) nodes[0].seat.council.wish({ kind: 'weigh', id, weight: 0 });
    world.run(5_000);
    expect(membersOf(nodes[0])).toBe('n1 n2*0 n3*0');
    expect(nodes[0].departure.begin()).toMatch(/^it can't leave: /);
    expect(nodes[0].departure.begun).toBe(false);
    expect(nodes[1].departure.begin()).toBeUndefined();
    world.run(5_000);
    expect(membersOf(nodes[0])).toBe('n1 n3*0');
  });

  test('is a member until the others have what it had', () => {
    const { world, nodes } = cluster(4);
    const [first] = nodes;
    const seen: string[] = [];
    first.view.onConfiguration(() => {
      const moves = first.view.configuration?.leaving === undefined ? '' : ', moving';
      seen.push(`${membersOf(first)}${moves}`);
    });
    nodes[3]?.departure.begin();
    world.run(40_000);
    expect(seen).toEqual(['n1 n2 n3 n4*0, moving', 'n1 n2 n3 n4*0', 'n1 n2 n3']);
  });

  test('looks after the others until it is out', () => {
    const { world, hosts, nodes } = cluster(3, { strategy: 'primary-replica' });
    nodes[0].seat.depart();
    hosts[2]?.crash(false);
    world.run(15_000);
    expect(membersOf(nodes[1])).toBe('n1 n2 n3!');
  });

  test('stays when the other one of two has left first', () => {
    const { world, nodes } = cluster(2);
    for (const { departure } of nodes) expect(departure.begin()).toBeUndefined();
    world.run(30_000);
    const [left] = nodes.filter(({ departure }) => !departure.begun);
    expect(nodes.filter(({ departure }) => departure.begun).length).toBe(1);
    expect(membersOf(left as SeatedNode)).toBe(left?.host.id);
    expect(left?.seat.isSteward).toBe(true);
  });
});
