/**
 * Who founds a cluster. Entries of the list to join are what the founders have in common, so each
 * entry has to stand for one node, and all have to know how many there are.
 *
 * Problem: a name may stand for several nodes, as that of a service does. If each of them took the
 * entry for itself, each would be more than half of the list, and found a cluster of its own. Nor
 * does it help to see how many addresses there are: a name server may know one node first and the
 * others later, or tell each node something else. So an entry is a node's own only if nobody else
 * is behind it, and where all there is to join is one name, nobody founds anything: such nodes wait
 * for a cluster to join.
 */
import { isIp, plainAddress, splitAddress } from '../discovery/discovery.js';
import type { Gossip } from '../membership/gossip.js';
import { endpointOfMember, type Seed } from '../membership/member.js';
import { type Founding, foundingOf, type Terms } from '../topology/founding.js';

/** Whether all there is to join is one name. */
function isOneName([first, ...others]: readonly string[]): boolean {
  const host = first === undefined ? undefined : splitAddress(first.slice(1))?.host;
  return host !== undefined && others.length === 0 && !isIp(host);
}

/**
 * The founding by all that are to be joined, or by this node alone when `join` is nothing; the id
 * `cluster` is drawn at random. One whose list is still empty founds with nobody: it waits.
 */
export function foundingFor(
  gossip: Gossip,
  join: readonly string[] | undefined,
  cluster: string,
  terms: Terms,
): Founding {
  const own = `@${endpointOfMember(gossip.self)}`;
  const list = join?.map((address) => `@${plainAddress(address)}`) ?? [own];
  return foundingOf(list, list.includes(own) ? own : undefined, cluster, terms);
}

/** The entry of the list of founders that is this node, as far as is known. */
export function ownEntryIn(founders: readonly string[], gossip: Gossip): string | undefined {
  if (isOneName(founders)) return undefined;
  const entries = gossip.seeds().filter(({ self }) => self);
  return entries.map(({ address }) => `@${address}`).find((entry) => founders.includes(entry));
}

const namesOf = (seeds: readonly Seed[]): string => seeds.map(({ address }) => address).join(', ');

/** Why these founders have founded nothing yet, in words for people. */
export function obstacleTo(founders: readonly string[], gossip: Gossip): string {
  const [first] = founders;
  if (first === undefined) return 'the list of nodes to join is empty';
  const isAlone = founders.length === 1 && first === `@${endpointOfMember(gossip.self)}`;
  if (isAlone && gossip.self.weight === 0) return 'it stands by, until it is added to a cluster';
  if (isOneName(founders)) {
    return (
      `${first.slice(1)} is all there is to join, and nobody can know how many nodes a name ` +
      'stands for: list each node in join, or start one of them without join'
    );
  }
  const seeds = gossip.seeds().filter(({ address }) => founders.includes(`@${address}`));
  const nowhere = seeds.filter(({ endpoints }) => endpoints.length === 0);
  if (nowhere.length > 0) return `there is no address for ${namesOf(nowhere)}`;
  const silent = seeds.filter(({ id }) => id === undefined);
  const silence =
    silent.length === 0
      ? ''
      : `; nobody with this cluster's name and key answers at ${namesOf(silent)}`;
  if (!seeds.some(({ self }) => self)) {
    const { port, gossipPort } = gossip.self;
    const isForClients = silent.some(({ address }) => splitAddress(address)?.port === port);
    if (isForClients && port !== gossipPort) {
      return `join names the port for clients, ${port}: nodes gossip on ${gossipPort}`;
    }
    return `this node is not in its list to join, so it founds nothing, and waits${silence}`;
  }
  return `more than half of the ${founders.length} nodes in join have to be there${silence}`;
}
