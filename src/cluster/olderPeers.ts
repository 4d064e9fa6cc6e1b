/**
 * Keeps a node out of a cluster that runs a release before bc885c9a. Those releases have other
 * messages between peers, but the same cluster versions and the same name, 0.1.0. So only a probe
 * tells them apart: they report on their migration, but do not know the RPC topic of links.
 */
import { systemClock } from '../base/clock.js';
import { InputError } from '../base/errors.js';
import { tryDecode } from '../base/fields.js';
import { ignore } from '../base/ignore.js';
import { systemRuntime } from '../base/runtime.js';
import { VERSION } from '../base/version.js';
import { bindHost } from '../config/bindAddress.js';
import type { Config } from '../config/config.js';
import { membersOf } from '../topology/topology.js';
import { versionsOf } from '../topology/versions.js';
import { systemResolve } from './discovery/dns.js';
import { ResolvingChannel } from './discovery/resolvingChannel.js';
import { DualChannel } from './membership/dualChannel.js';
import { endpointOfMember } from './membership/member.js';
import { readMessages } from './membership/message.js';
import type { NameConflictDeps } from './membership/nameConflict.js';
import { Overload } from './membership/overload.js';
import { UdpRpc } from './membership/udpRpc.js';
import { peekHardState } from './metadata/controllerSetup.js';
import { EncryptedChannel } from './transport/encryptedChannel.js';
import { GossipKeyring } from './transport/gossipKeyring.js';
import { PlainChannel } from './transport/plainChannel.js';
import { RPC_TOPICS, type Rpc } from './transport/rpc.js';
import { openUdp, type UdpSocket } from './transport/udp.js';

const AMBIGUOUS_RELEASE = '0.1.0';
/** The highest cluster version of the releases with that name. */
const AMBIGUOUS_VERSION = 2;
const PROBE_TIMEOUT_MS = 1_000;
/** A verdict needs several rounds, so that a pause of the peer or a lost datagram is not enough. */
const PROBE_ROUNDS = 2;
/** A node that has run for longer does not give way to an older one that joins it. */
const STARTING_MS = 30_000;

/** Both topics answer an empty request without any effect, in every release that has them. */
const PROBE = new Uint8Array(0);

function answers(rpc: Rpc, id: string, topic: number): Promise<boolean> {
  return new Promise((resolve) => {
    rpc.request(id, topic, PROBE, PROBE_TIMEOUT_MS, (it) => resolve(it !== undefined));
  });
}

/** False also for a peer that is down. */
async function isTooOld(rpc: Rpc, id: string): Promise<boolean> {
  for (let round = 0; round < PROBE_ROUNDS; round++) {
    if (!(await answers(rpc, id, RPC_TOPICS.rebalance))) return false;
    if (await answers(rpc, id, RPC_TOPICS.links)) return false;
  }
  return answers(rpc, id, RPC_TOPICS.rebalance);
}

function refusalOf(id: string): InputError {
  return new InputError(
    `orlop ${VERSION} is too new for the node ${id}, which runs a release before bc885c9a. ` +
      'Stop all nodes of the cluster, and then start them with this release',
  );
}

export type OlderPeersDeps = Omit<NameConflictDeps, 'adminRpc'>;

/** Probes the members that gossip finds. This covers the nodes without a saved cluster. */
export function watchForOlderPeers({ gossip, clock, log, onFatal }: OlderPeersDeps): void {
  const startMs = clock.monotonicMs();
  gossip.onChange(async ({ id, state, version }, before) => {
    if (version !== AMBIGUOUS_RELEASE || state !== 'alive' || before === 'alive') return;
    if (!(await isTooOld(gossip.rpc, id))) return;
    if (clock.monotonicMs() - startMs < STARTING_MS) onFatal(refusalOf(id));
    else log.error({ peer: id }, 'a member runs a release before bc885c9a; stop and upgrade it');
  });
}

/**
 * Throws `InputError` if a member of the saved cluster still runs such a release. It asks before
 * the data directory is written to, so that the node can go back to that release.
 */
export async function checkSavedPeers(config: Config): Promise<void> {
  const { current, instanceId } = peekHardState(config) ?? {};
  const members = current === undefined ? [] : membersOf(current);
  const self = members.find((member) => member.instanceId === instanceId);
  if (self === undefined || members.length < 2) return;
  if (members.some((member) => versionsOf(member).highest > AMBIGUOUS_VERSION)) return;
  const socket = await openUdp(bindHost(config), 0, ignore);
  const endpoints = new Map(members.map((member) => [member.id, endpointOfMember(member)]));
  const rpc = openRpc(config, socket, self.id, endpoints);
  try {
    const peers = members.map(({ id }) => id).filter((id) => id !== self.id);
    const verdicts = await Promise.all(peers.map((id) => isTooOld(rpc, id)));
    const older = peers.find((_, at) => verdicts[at]);
    if (older !== undefined) throw refusalOf(older);
  } finally {
    rpc.stop();
    await socket.close();
  }
}

/** The client side of the gossip RPC, without gossip, so that no peer takes this node for up. */
function openRpc(
  { cluster: { keys, cluster } }: Config,
  datagrams: UdpSocket,
  self: string,
  endpoints: ReadonlyMap<string, string>,
): UdpRpc {
  const bootId = Buffer.from(systemRuntime.random.bytes(8)).toString('hex');
  const keyring = keys && new GossipKeyring(keys, cluster);
  const channel = new DualChannel(
    new ResolvingChannel({
      channel: keyring
        ? new EncryptedChannel({ ...systemRuntime, datagrams, keyring, cluster, bootId })
        : new PlainChannel(datagrams, cluster, bootId),
      resolve: systemResolve,
      clock: systemClock,
      ownAddress: endpoints.get(self) as string,
    }),
  );
  const overload = new Overload(systemClock);
  const endpointOf = (id: string): string | undefined => endpoints.get(id);
  const rpc = new UdpRpc({ ...systemRuntime, channel, overload, self, endpointOf });
  channel.onBody((from, endpoint, body) => {
    for (const message of tryDecode(() => readMessages(body)) ?? []) {
      if (message.kind === 'response') rpc.onResponse(endpoint, message);
      if (message.kind === 'fragmentAck') rpc.onAck(from, message);
    }
  });
  return rpc;
}
