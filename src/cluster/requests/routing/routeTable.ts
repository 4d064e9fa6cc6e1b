/**
 * One thread's table from partition to node, which the fast path, the relay and the Redis port
 * read. It caches the decisions of `route.ts` at level `one`: a partition is looked up there at its
 * first request, and the table is emptied whenever an input of those decisions changes. Partitions
 * with the same owners share an entry, because thousands of lookups after each change would stall
 * the thread.
 *
 * Within one generation of the table, a session's requests for one partition and in one order group
 * go either to this node's executor or to one link, unless they go to the dispatcher.
 */
import { routingSlotOf, SLOTS } from '../../../base/slot.js';
import type { Session } from '../../../pipeline/sessions/session.js';
import { u16At, u32At } from '../../../protocol/bytes.js';
import { commandOf, isCall, isRead, isReadModifyWrite } from '../../../protocol/commands.js';
import { isLevelOne } from '../../../protocol/consistencyLevel.js';
import { isWellFramed, type RequestReader } from '../../../protocol/requestReader.js';
import { SLOT_BYTES, slotsOffsetOf } from '../../../protocol/resp/call.js';
import {
  FLAG_SLOTS,
  OP_GET,
  OP_INCR,
  OP_SET,
  REQUEST_FLAGS_AT,
  REQUEST_HEADER_BYTES,
  REQUEST_KEY_LENGTH_AT,
  REQUEST_LEVEL_AT,
  REQUEST_OPCODE_AT,
} from '../../../protocol/wire.js';
import { isFullyReplicated } from '../../../topology/placement.js';
import type { Member } from '../../../topology/topology.js';
import type { ClusterView, Unsubscribe } from '../../../topology/view.js';
import type { Route, RouteDeps, RoutedRequest } from './cacheRouting.js';
import { route } from './route.js';

/** The peer to relay a request to, this node's executor, or `dispatcher.ts`. */
export type Path = Member | 'local' | 'dispatcher';

interface Paths {
  readonly read: Path;
  readonly write: Path;
  readonly readModifyWrite: Path;
}

const DISPATCHED: Paths = {
  read: 'dispatcher',
  write: 'dispatcher',
  readModifyWrite: 'dispatcher',
};
/**
 * Each partition has three entries for clients, and three for peers: `routesToMaster` is set on
 * nothing, on the request alone, or on its session too, which has rules of its own in a failover.
 */
const SESSION_KINDS = 6;
/** Durable databases have as many again. */
const DURABLE_KINDS = 2 * SESSION_KINDS;
const OUTDATED = -1;
/** A peer's calls for the slot run here, and this node is its master. */
const RUNS_CALLS = 1;
const IS_MASTER = 2;
const ANY_KEY = Buffer.from('?');

export function pathAmong(paths: Paths, opcode: number, flags: number): Path {
  if (isRead(opcode)) return paths.read;
  return isReadModifyWrite(opcode, flags) ? paths.readModifyWrite : paths.write;
}

export class RouteTable {
  /** Increases whenever a path may have changed. */
  generation = 0;
  readonly #deps: RouteDeps;
  readonly #unsubscribes: readonly Unsubscribe[];
  /** The `routingState` that the entries were made under. */
  #state = OUTDATED;
  /** The number of partitions, or 0 if keys cannot be looked up by partition. */
  #partitions = 0;
  /** By kind of session and partition, an index into `#paths`. Small, to stay in the CPU cache. */
  #indexes = new Uint16Array(0);
  /** By partition, the first with the same owners. Absent unless the owners decide the paths. */
  #representatives: ArrayLike<number> | undefined;
  #previousRepresentatives: ArrayLike<number> | undefined;
  /** During a migration, a partition for each pair of these. */
  readonly #commonRepresentatives = new Map<number, number>();
  #readsAtTail = false;
  #ownsAllKeys = false;
  /** Whether it matters neither which of a key's owners this node is, nor who the others are. */
  #treatsOwnersAlike = false;
  /** The distinct entries. Index 0 stands for one that is not known yet. */
  #paths: (Paths | undefined)[] = [];
  /** By routing slot, the bits that have been found to hold. */
  readonly #slots = new Uint8Array(SLOTS);

  constructor({ view, progress }: Pick<RouteDeps, 'view' | 'progress'>) {
    const reachable = (members: readonly Member[]): Member[] =>
      members.filter(({ id }) => id === view.self || view.isAlive(id));
    this.#deps = { view, progress, reachable };
    const invalidate = (): void => {
      this.invalidate();
      if (view.down.length > 0 && !view.isFailingOver) progress.endedFailover = view.stamp;
    };
    this.#unsubscribes = [view.onTopology(invalidate), view.onLiveness(invalidate)];
  }

  /** Makes the next `refresh` start a new generation. */
  invalidate(): void {
    this.#state = OUTDATED;
  }

  /** Must precede the lookups for a frame: other threads change the replicas' states. */
  refresh(): void {
    const { view, progress } = this.#deps;
    const state = progress.routingState;
    if (state === this.#state) return;
    this.#state = state;
    this.generation++;
    // Once any thread sends edits to the successor of a dead master, no thread may read a copy.
    if (view.isFailingOver && progress.endedFailover === view.stamp) view.endFailover();
    this.#readsAtTail = view.rules.reads === 'tail';
    this.#ownsAllKeys = ownsAllKeys(view);
    this.#treatsOwnersAlike = view.rules.writes === 'anyOwner' && !progress.replicaState.isReadOnly;
    // The two layouts of a migration may have different ranges.
    const isAmbiguous = view.topology?.partitioner === 'range' && view.previousPlacement;
    this.#partitions = isAmbiguous ? 0 : (view.placement?.partitions ?? 0);
    // Unconfirmed roles depend on the earlier ones, and so do the routes in a failover.
    const isSteady = view.hasConfirmedRoles && !view.isFailingOver;
    this.#representatives = isSteady ? view.placement?.representatives : undefined;
    this.#previousRepresentatives = view.previousPlacement?.representatives;
    this.#commonRepresentatives.clear();
    this.#indexes = new Uint16Array(
      (view.durable === 0 ? SESSION_KINDS : DURABLE_KINDS) * this.#partitions,
    );
    this.#paths = [undefined];
    this.#slots.fill(0);
  }

  /** The path of the reader's current request. The caller checks that a peer's link is up. */
  pathOf(
    session: Session,
    frame: Uint8Array,
    request: RequestReader,
    routesToMaster: boolean,
  ): Path {
    const { opcode, flags, keyAt, valueAt } = request;
    const isDurable = this.#deps.view.isDurable(frame, keyAt, valueAt);
    const paths = this.pathsOf(session, frame, keyAt, valueAt, routesToMaster, isDurable);
    return pathAmong(paths, opcode, flags);
  }

  /**
   * Whether this node runs the reads and blind writes that are not meant for a master, whatever
   * their keys. The caller then need not hash any key.
   */
  runsEveryKey(session: Session): boolean {
    // A peer has already chosen this node, whether or not that owns the key.
    if (!this.#treatsOwnersAlike || !(this.#ownsAllKeys || session.isPeer)) return false;
    const { read, write } = this.pathsOf(session, ANY_KEY, 0, ANY_KEY.length, false);
    return read === 'local' && write === 'local';
  }

  /**
   * Whether a frame that a peer has sent for the master has only plain CALLs, which all run here.
   * That is nearly every such frame, so this takes one small lookup for each slot.
   */
  areLocalCalls(peer: Session, frame: Uint8Array): boolean {
    const { view } = this.#deps;
    if (view.topology?.partitioner !== 'hash') return false;
    for (let at = 0; at < frame.length; ) {
      if (!isWellFramed(frame, at) || !isCall(frame[at + REQUEST_OPCODE_AT] as number))
        return false;
      const flags = u16At(frame, at + REQUEST_FLAGS_AT);
      const keyAt = at + REQUEST_HEADER_BYTES;
      const keyEnd = keyAt + u16At(frame, at + REQUEST_KEY_LENGTH_AT);
      if ((flags & ~FLAG_SLOTS) !== 0 || !isLevelOne(frame[at + REQUEST_LEVEL_AT] as number))
        return false;
      if (keyEnd === keyAt || view.isDurable(frame, keyAt, keyEnd)) return false;
      const slot = routingSlotOf(view.unsharded, frame, keyAt, keyEnd);
      if (((this.#slots[slot] as number) & RUNS_CALLS) === 0) {
        const { read, readModifyWrite } = this.pathsOf(peer, frame, keyAt, keyEnd, true);
        if (read !== 'local' || readModifyWrite !== 'local') return false;
        (this.#slots[slot] as number) |= RUNS_CALLS;
      }
      at += u32At(frame, at);
      if (flags !== 0 && !this.isMasterOfPart(frame, keyEnd, at)) return false;
    }
    return frame.length > 0;
  }

  /** Whether this node is the master of all slots of the part with the value `bytes[at, end)`. */
  isMasterOfPart(bytes: Uint8Array, at: number, end: number): boolean {
    for (let it = slotsOffsetOf(bytes, at, end); it < end - SLOT_BYTES; it += SLOT_BYTES) {
      const slot = u16At(bytes, it) % SLOTS;
      if (((this.#slots[slot] as number) & IS_MASTER) !== 0) continue;
      if (!this.#deps.view.isMasterOfSlot(slot)) return false;
      (this.#slots[slot] as number) |= IS_MASTER;
    }
    return true;
  }

  /** The paths of all requests for the key `bytes[at, end)`. */
  pathsOf(
    session: Session,
    bytes: Uint8Array,
    at: number,
    end: number,
    routesToMaster: boolean,
    isDurable = false,
  ): Paths {
    if (this.#partitions === 0) return DISPATCHED;
    const toMaster = routesToMaster ? (session.routesToMaster ? 2 : 1) : 0;
    const kind = (isDurable ? SESSION_KINDS : 0) + (session.isPeer ? 3 : 0) + toMaster;
    const partition = this.#deps.view.partitionOf(bytes, at, end);
    // Each durable partition has a state of its own.
    const shared = isDurable ? partition : this.#representativeOf(partition);
    const entry = kind * this.#partitions + shared;
    return (
      this.#paths[this.#indexes[entry] as number] ??
      this.#fill(entry, { session, routesToMaster, key: bytes.subarray(at, end) }, isDurable)
    );
  }

  /** The slots `[from, to)` around one that share its entry. */
  slotsAround(slot: number): readonly [from: number, to: number] {
    let from = slot;
    let to = slot + 1;
    if (this.#deps.view.topology?.partitioner !== 'hash') return [from, to];
    const shared = this.#representativeOf(slot);
    while (from > 0 && this.#representativeOf(from - 1) === shared) from--;
    while (to < this.#partitions && this.#representativeOf(to) === shared) to++;
    return [from, to];
  }

  #representativeOf(partition: number): number {
    const target = this.#representatives?.[partition];
    const previous = this.#previousRepresentatives?.[partition];
    if (target === undefined || previous === undefined) return target ?? partition;
    const pair = previous * this.#partitions + target;
    if (!this.#commonRepresentatives.has(pair)) this.#commonRepresentatives.set(pair, partition);
    return this.#commonRepresentatives.get(pair) as number;
  }

  /**
   * Relayed requests for one key keep their order if they are in the same group. A peer runs those
   * of different handlers independently, and a chain serves reads and writes on different nodes.
   */
  orderGroupOf(opcode: number): string | undefined {
    return this.#readsAtTail && isRead(opcode) ? 'tail' : commandOf(opcode)?.handler;
  }

  #fill(at: number, request: Omit<RoutedRequest, 'opcode'>, isDurable: boolean): Paths {
    // The entry serves all sessions of a kind, so it must not depend on the token of this one.
    const { isPeer, routesToMaster, choosesOwners } = request.session;
    const session = { isPeer, routesToMaster, choosesOwners, tokenState: undefined };
    const paths = (isDurable ? durablePathsOf : pathsOf)(this.#deps, { ...request, session });
    // Another thread has changed the state. If it changed back, `refresh` would keep this entry.
    if (this.#deps.progress.routingState !== this.#state) {
      this.#state = OUTDATED;
      return DISPATCHED;
    }
    const index = this.#paths.findIndex(
      (known) =>
        known?.read === paths.read &&
        known.write === paths.write &&
        known.readModifyWrite === paths.readModifyWrite,
    );
    this.#indexes[at] = index < 0 ? this.#paths.push(paths) - 1 : index;
    return paths;
  }

  stop(): void {
    for (const unsubscribe of this.#unsubscribes) unsubscribe();
  }
}

function ownsAllKeys({ placement, previousPlacement, selfIndex }: ClusterView): boolean {
  const isOwner = (placement?.members[selfIndex]?.weight ?? 0) > 0;
  return isOwner && previousPlacement === undefined && isFullyReplicated(placement);
}

/** The dispatcher makes a local write wait for its quorum, and orders the requests of a peer. */
function durablePathsOf(deps: RouteDeps, request: Omit<RoutedRequest, 'opcode'>): Paths {
  const write = route(deps, { ...request, opcode: OP_SET, flags: 0, level: 'one' }, true);
  if (write.kind === 'durable' && !request.session.isPeer) return { ...DISPATCHED, read: 'local' };
  const [master] = write.kind === 'forward' && deps.view.isSettled ? write.targets : [];
  return master ? { read: master, write: master, readModifyWrite: master } : DISPATCHED;
}

function pathsOf(deps: RouteDeps, request: Omit<RoutedRequest, 'opcode'>): Paths {
  const { view, reachable } = deps;
  const { session, key, routesToMaster } = request;
  // A spread with further properties would take longer than the routing.
  const routeOf = (opcode: number): Route =>
    route(deps, { session, key, routesToMaster, opcode, flags: 0, level: 'one' }, false);
  const targetOf = (route: Route): Member | undefined =>
    route.kind === 'forward' ? reachable(route.targets)[0] : undefined;
  const read = routeOf(OP_GET);
  const readModifyWrite = routeOf(OP_INCR);
  // The dispatcher has to see a write that runs in place of its master.
  const isMasterHere = readModifyWrite.kind === 'localWithLevel';
  const write = routesToMaster && !isMasterHere ? readModifyWrite : routeOf(OP_SET);
  // Relay a key only if none of its requests run here, where they could overtake those on a link.
  const isRemote = [read, write, readModifyWrite].every(({ kind }) => kind === 'forward');
  const isChain = view.rules.reads === 'tail';
  const pathOf = (route: Route, mayRelay: boolean): Path => {
    if (route.kind === 'local' || route.kind === 'localWithLevel') return 'local';
    const target = targetOf(route);
    // During a hand-over, the new master could refuse one request of a key and run the next.
    if (!view.isSettled) return 'dispatcher';
    if (!isRemote || !mayRelay || target === undefined || target.id === view.self)
      return 'dispatcher';
    return isChain || target === targetOf(read) ? target : 'dispatcher';
  };
  // A native client may read this node's copy, which only `forwarding.ts` updates after a write.
  const mayRelayWrites = isChain || routesToMaster || !view.holds(key);
  return {
    read: pathOf(read, true),
    write: pathOf(write, mayRelayWrites),
    readModifyWrite: pathOf(readModifyWrite, mayRelayWrites),
  };
}
