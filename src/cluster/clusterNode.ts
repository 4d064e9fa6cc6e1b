/**
 * The part of a node that belongs to a cluster: puts membership together from the configuration, on
 * a real socket, and tears it down again.
 */
import { hostname, networkInterfaces } from 'node:os';
import { systemClock } from '../base/clock.js';
import { InputError } from '../base/errors.js';
import type { Log } from '../base/logger.js';
import { systemRandom } from '../base/random.js';
import { systemTimers, type Timer } from '../base/timers.js';
import { VERSION } from '../base/version.js';
import type { ClusterConfig, Config } from '../config/config.js';
import { hostOf } from '../config/host.js';
import { readFile } from '../config/readFile.js';
import type { Ask } from '../pipeline/scan.js';
import {
  Discovery,
  fixedSource,
  plainAddress,
  type SeedSource,
  textSource,
} from './discovery/discovery.js';
import { Gossip } from './membership/gossip.js';
import { endpointOf, endpointOfMember, type MemberState } from './membership/member.js';
import { watchNamesakes } from './membership/namesake.js';
import type { SeatedCouncil } from './metadata/controller.js';
import type { Council } from './metadata/council.js';
import { Departure } from './metadata/departure.js';
import { Invitations } from './metadata/invitations.js';
import { rememberedName, seatCouncil } from './metadata/seat.js';
import { Mover } from './rebalance/mover.js';
import { rangesFor } from './rebalance/ranges.js';
import type { Splitting } from './rebalance/splitting.js';
import { Standing } from './rebalance/standing.js';
import type { HaulOrder, ShedOrder } from './repair/hauling.js';
import type { Soundness } from './repair/rejoin/soundness.js';
import type { Reach } from './replication/reach.js';
import type { ClusterView } from './topology/view.js';
import { Calls } from './transport/calls.js';
import type { Channel, ChannelFigures } from './transport/channel.js';
import { complaintsTo } from './transport/complaints.js';
import { GossipKeys } from './transport/gossipKeys.js';
import { watchKeys } from './transport/keyWatch.js';
import { PlainChannel } from './transport/plainChannel.js';
import { LINK_TOPICS } from './transport/rpc.js';
import { SealedChannel } from './transport/sealedChannel.js';
import {
  addressOfHost,
  openUdp,
  resolveAt,
  systemResolve,
  type UdpSocket,
} from './transport/udp.js';

/** Membership on a real socket. */
export interface ClusterNode {
  readonly gossip: Gossip;
  readonly cluster: string;
  readonly channel: { readonly figures: ChannelFigures };
  readonly council: Council;
  /** Why this node has no cluster yet, in words for people. */
  readonly obstacle: () => string | undefined;
  readonly view: ClusterView;
  readonly calls: Calls;
  readonly invitations: Invitations;
  readonly departure: Departure;
  readonly mover: Mover;
  readonly splitting: Splitting;
  /** The UDP port. */
  readonly gossipPort: number;
  /** Says goodbye to the others, and closes the socket. */
  leave(): Promise<void>;
  /** Closes the socket without a word. */
  close(): Promise<void>;
}

/**
 * A name that stays the same over restarts and differs on one machine. By default it has the port
 * in it; a node whose folder remembers a name keeps that on another port. Throws `InputError`.
 */
function nameOf(config: Config, port: number): string {
  const { name } = config.cluster;
  const remembered = rememberedName(config);
  if (name !== undefined && remembered !== undefined && name !== remembered) {
    throw new InputError(
      `the data folder is that of node ${remembered}: give it that name, or another folder`,
    );
  }
  if (name !== undefined) return name;
  if (remembered !== undefined) return remembered;
  const machine = hostname()
    .replace(/[^A-Za-z0-9._-]/g, '-')
    .replace(/^[^A-Za-z0-9]+/, '');
  return `${machine.slice(0, 56) || 'node'}-${port}`;
}

/** The address to tell others: that of a network, when the node listens on all of them. */
function advertised({ advertise }: ClusterConfig, host: string): string {
  if (advertise !== undefined) return advertise;
  if (host !== '0.0.0.0' && host !== '::') return host;
  const family = host === '::' ? 'IPv6' : 'IPv4';
  const all = Object.values(networkInterfaces()).flatMap((list) => list ?? []);
  const outer = all.find((entry) => !entry.internal && entry.family === family);
  return outer?.address ?? (host === '::' ? '::1' : '127.0.0.1');
}

/** Where members were that the node knew before it started, as long as it has not met them. */
function formerSource(view: ClusterView): SeedSource {
  return {
    addresses: () => {
      const members = view.configuration?.layout.members ?? [];
      const strangers = members.filter(({ id }) => id !== view.self && !view.isAlive(id));
      return strangers.map(({ host, gossipPort }) => endpointOf(host, gossipPort));
    },
  };
}

function fileSource(path: string): SeedSource {
  return textSource(() => {
    try {
      return readFile(path, 'file of nodes');
    } catch {
      return undefined;
    }
  });
}

function sourcesOf({ join, joinFile }: ClusterConfig, view: ClusterView): SeedSource[] {
  const sources = [fixedSource(join.map(plainAddress)), formerSource(view)];
  return joinFile === undefined ? sources : [...sources, fileSource(joinFile)];
}

const LOUD: readonly MemberState[] = ['dead', 'suspect'];

function logChanges(gossip: Gossip, log: Log): void {
  gossip.onChange((member, before) => {
    const { id, state, host, port, zone, accuser } = member;
    if (state === before || id === gossip.self.id) return;
    const facts = { node: id, host, port, zone, before };
    if (LOUD.includes(state)) log.warn({ ...facts, accuser }, `member ${state}`);
    else log.info(facts, `member ${state}`);
  });
}

/** What a cluster node is made from. */
interface Deps {
  readonly config: ClusterConfig;
  readonly socket: UdpSocket;
  readonly boot: string;
  readonly log: Log;
  readonly rekey: (keys: readonly Uint8Array[]) => void;
}

interface Opened {
  readonly channel: Channel & { readonly figures: ChannelFigures };
  readonly watch: Timer | undefined;
}

function openChannel({ config, socket, boot, log, rekey }: Deps): Opened {
  const { keys, keyFile, cluster } = config;
  if (keys === undefined) {
    return { channel: new PlainChannel(socket, cluster, boot), watch: undefined };
  }
  const gossipKeys = new GossipKeys(keys, cluster);
  const changed = (keys: readonly Uint8Array[]): void => {
    gossipKeys.replace(keys);
    rekey(keys);
  };
  const watch =
    keyFile === undefined ? undefined : watchKeys(keyFile, { log, timers: systemTimers, changed });
  const shared = { clock: systemClock, random: systemRandom };
  const sealed = { datagrams: socket, gossipKeys, cluster, boot, ...shared };
  return { channel: new SealedChannel(sealed), watch };
}

/** What a node brings to its cluster. */
export interface ClusterOptions {
  readonly config: Config;
  /** The port that clients are served on. */
  readonly port: number;
  readonly log: Log;
  /** What the node knows of its cluster; kept up to date from now on. */
  readonly view: ClusterView;
  /** Where it is known whether this node has what it had acknowledged. */
  readonly reach: Pick<Reach, 'doubts'>;
  /** There is no memory of any cluster: what this node may have had before is lost. */
  readonly blank: () => void;
  /** Goes through another node's keys, and takes over what is missing here. */
  readonly haul: (order: HaulOrder) => void;
  /** Goes through this node's keys, and outdoes what those who lead them do not have. */
  readonly shed: (order: ShedOrder) => void;
  /** The lowest number of the configurations that threads of this node go by. */
  readonly known: () => number;
  /** Whether a node has what was made here before the configuration `number` was known. */
  readonly hasDelivered: (id: string, number: number) => boolean;
  /** Knows what this node may have lost. */
  readonly soundness: Pick<Soundness, 'mayLackFrom' | 'arrived'>;
  /** The keys in the file are others now. */
  readonly rekey: (keys: readonly Uint8Array[]) => void;
  /** What requests of clients are noted in. */
  readonly heat?: SharedArrayBuffer | undefined;
  /** Asks this node's own store. */
  readonly askOwn: Ask;
  /** How many keys this node has. */
  readonly items: () => number;
  /** What this node agreed to can't be kept in its folder any more, or its name is taken. */
  readonly failed: (error: Error) => void;
}

/** Moves what the configuration says, and says so in the log. */
function moverFor(gossip: Gossip, seat: SeatedCouncil, options: ClusterOptions): Mover {
  const { log, view, reach, haul, known } = options;
  return new Mover({
    view,
    haul,
    known,
    clock: systemClock,
    timers: systemTimers,
    links: gossip.links,
    boot: gossip.self.boot,
    topic: LINK_TOPICS.rebalance,
    isLacking: () => reach.doubts.isLacking,
    onArrived: () => options.soundness.arrived(),
    isSteward: () => seat.isSteward,
    settle: (number) => seat.council.wish({ kind: 'settle', number }),
    told: (what, { source, stretches }) =>
      log.info({ node: source, partitions: stretches.length }, `moving in: ${what}`),
    bytesPerSecond: options.config.cluster.moveBytesPerSecond,
  });
}

/** Takes up and loses the roles that the configuration gives this node. */
function standingFor(gossip: Gossip, seat: SeatedCouncil, options: ClusterOptions): Standing {
  const { log, view, haul, shed, known, hasDelivered, soundness } = options;
  return new Standing({
    view,
    haul,
    shed,
    known,
    hasDelivered,
    mayLackFrom: (id) => soundness.mayLackFrom(id),
    timers: systemTimers,
    links: gossip.links,
    topic: LINK_TOPICS.standing,
    isMember: () => seat.council.isMember,
    isSteward: () => seat.isSteward,
    told: (what, number, shed) => log.info({ number, shed }, `standing: ${what}`),
  });
}

/** Leaves when another node says so. */
function departureOf(options: ClusterOptions, seat: SeatedCouncil, calls: Calls): Departure {
  const { view, known } = options;
  const hasDelivered = (id: string, number: number): boolean =>
    known() >= number && options.hasDelivered(id, number);
  const departure = new Departure({ view, seat, hasDelivered, timers: systemTimers });
  calls.serve('leave', () => ({ refusal: departure.begin() ?? '' }));
  return departure;
}

/** Gossip, and what it goes over. */
interface Network extends Pick<Opened, 'channel'> {
  readonly gossip: Gossip;
  readonly discovery: Discovery;
  close(): Promise<void>;
}

async function openNetwork(options: ClusterOptions): Promise<Network> {
  const { config: whole, port, log, view, rekey } = options;
  const config = whole.cluster;
  const id = nameOf(whole, port);
  const host = await addressOfHost(hostOf(whole));
  const gossipPort = config.gossipPort ?? (whole.port === 0 ? 0 : port + 1);
  const socket = await openUdp(host, gossipPort, complaintsTo(log, systemClock));
  const boot = Buffer.from(systemRandom.bytes(8)).toString('hex');
  const { channel, watch } = openChannel({ config, socket, boot, log, rekey });
  const facts = {
    id,
    boot,
    host: advertised(config, host),
    port,
    gossipPort: socket.port,
    zone: config.zone,
    weight: config.weight,
    version: VERSION,
  };
  const resolve = config.joinDns === undefined ? systemResolve : resolveAt(config.joinDns);
  const discovery = new Discovery(sourcesOf(config, view), resolve, systemTimers);
  const shared = { clock: systemClock, timers: systemTimers, random: systemRandom };
  const gossip = new Gossip({ facts, channel, discovery, ...shared });
  logChanges(gossip, log);
  view.identify(gossip.self.id);
  const close = (): Promise<void> => {
    watch?.cancel();
    return socket.close();
  };
  return { gossip, channel, discovery, close };
}

/** Takes part in the cluster. Throws `InputError`. */
export async function startCluster(options: ClusterOptions): Promise<ClusterNode> {
  const { config: whole, log, view } = options;
  const config = whole.cluster;
  const network = await openNetwork(options);
  const { gossip, channel, discovery } = network;
  let seat: SeatedCouncil;
  let standing: Standing | undefined;
  const hasCaughtUp = (who: string): boolean => standing?.hasCaughtUp(who) ?? false;
  try {
    const { joinFile } = config;
    const listed = joinFile === undefined ? [] : fileSource(joinFile).addresses();
    const { failed, blank } = options;
    const told = { failed, hasCaughtUp, blank };
    seat = seatCouncil({ gossip, config: whole, listed, log, view, ...told });
  } catch (error) {
    await network.close();
    throw error;
  }
  const { council } = seat;
  view.identify(gossip.self.id, council.me.boot);
  const calls = new Calls(gossip.links);
  watchNamesakes({ ...options, gossip, calls, clock: systemClock });
  const own = endpointOfMember(gossip.self);
  const invitations = new Invitations({ calls, view, council, discovery, own });
  const departure = departureOf(options, seat, calls);
  const mover = moverFor(gossip, seat, options);
  standing = standingFor(gossip, seat, options);
  gossip.start();
  mover.start();
  standing.start();
  const { splitting, stop } = rangesFor({ ...options, calls, seat });
  const { host: address, gossipPort } = gossip.self;
  const encrypted = config.keys !== undefined;
  log.info(
    { node: gossip.self.id, cluster: config.cluster, address, gossipPort, encrypted },
    'gossiping',
  );
  let closing: Promise<void> | undefined;
  const close = (): Promise<void> => {
    mover.stop();
    standing?.stop();
    stop();
    seat.stop();
    gossip.stop();
    closing ??= network.close();
    return closing;
  };
  const leave = async (): Promise<void> => {
    await new Promise<void>((resolve) => gossip.leave(resolve));
    await close();
  };
  return {
    gossip,
    cluster: config.cluster,
    channel,
    gossipPort,
    view,
    council,
    obstacle: () => seat.obstacle,
    leave,
    close,
    calls,
    invitations,
    departure,
    mover,
    splitting,
  };
}
