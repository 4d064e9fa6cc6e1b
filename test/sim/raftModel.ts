/**
 * Raft servers whose messages, ticks, syncs and crashes are all under the caller's control, with
 * the safety properties of the dissertation's figure 3.2 checked after every step.
 */
import { createHash } from 'node:crypto';
import type { Random } from '../../src/base/random.js';
import type { Message } from '../../src/strong/raft/codec.js';
import { type Envelope, Raft } from '../../src/strong/raft/raft.js';
import {
  type Configuration,
  type Entry,
  initialState,
  type PersistentState,
  type StateUpdate,
} from '../../src/strong/raft/types.js';

export interface Packet extends Envelope {
  readonly from: string;
}

interface Server {
  raft: Raft;
  /** The state machine: a hash of all applied entries. */
  digest: string;
  /** The state on the disk, and what it will be after the writes in progress. */
  synced: PersistentState;
  written: PersistentState;
  afterSync: Envelope[];
  /** By context, the highest index that was committed when the read began. */
  readonly reads: Map<number, number>;
}

/** A small log, so that servers which lag need snapshots. */
const RETAINED_BYTES = 2_000;

function withUpdate({ snapshot, entries }: PersistentState, update: StateUpdate): PersistentState {
  const kept = entries.slice(0, update.firstIndex - snapshot.index - 1);
  return { ...update, snapshot, entries: [...kept, ...update.entries] };
}

function digestAfter(digest: string, { term, data, configuration }: Entry): string {
  const text = `${digest} ${term} ${JSON.stringify(configuration)}`;
  return createHash('md5').update(text).update(data).digest('hex');
}

export class RaftModel {
  readonly violations = new Set<string>();
  inFlight: Packet[] = [];
  confirmedReads = 0;
  installedSnapshots = 0;
  readonly #random: Random;
  readonly #servers = new Map<string, Server>();
  readonly #leaders = new Map<number, string>();
  /** By index, the digest of the first server that applied it. */
  readonly #digests = [''];
  #context = 0;

  /** The first server founds the group and leads it, with the first `voters` servers as voters. */
  constructor(random: Random, ids: readonly string[], voters: number) {
    this.#random = random;
    const [founder = ''] = ids;
    for (const id of ids) this.#boot(id, initialState(id === founder ? id : undefined));
    this.elect(founder);
    for (let count = 2; count <= voters; count++) {
      this.reconfigure(founder, { voters: ids.slice(0, count), learners: [] });
      this.settle();
    }
    this.heartbeat(founder);
  }

  get committedIndex(): number {
    return this.#digests.length - 1;
  }

  /** The digest of the committed entries. */
  get digest(): string {
    return this.#digests.at(-1) ?? '';
  }

  raft(id: string): Raft {
    return this.#server(id).raft;
  }

  #server(id: string): Server {
    return this.#servers.get(id) as Server;
  }

  #boot(id: string, state: PersistentState): void {
    const serializeState = (): Uint8Array => Buffer.from(server.digest);
    const deps = { id, random: this.#random, retainedBytes: RETAINED_BYTES, serializeState };
    const digest = Buffer.from(state.snapshot.data).toString();
    const raft = new Raft(deps, state);
    const server = { raft, digest, synced: state, written: state, afterSync: [], reads: new Map() };
    this.#servers.set(id, server);
  }

  /** Restarts a server without the writes in progress. */
  restart(id: string): void {
    this.#boot(id, this.#server(id).synced);
  }

  /** Calls `action` on a server, and does the resulting work except for the sync. */
  act(id: string, action: (raft: Raft) => void): void {
    const server = this.#server(id);
    const { raft } = server;
    action(raft);
    const ready = raft.ready();
    if (ready.snapshot !== undefined) {
      this.installedSnapshots++;
      this.#setDigest(id, ready.snapshot.index, Buffer.from(ready.snapshot.data).toString());
    }
    for (const [at, entry] of ready.committed.entries())
      this.#setDigest(id, ready.committedFrom + at, digestAfter(server.digest, entry));
    if (ready.snapshot !== undefined) server.written = raft.persistentState();
    else if (ready.update !== undefined) server.written = withUpdate(server.written, ready.update);
    this.inFlight.push(...ready.messages.map((envelope) => ({ ...envelope, from: id })));
    server.afterSync.push(...ready.messagesAfterSync);
    for (const { context, index } of ready.readStates) {
      this.confirmedReads++;
      if (index < (server.reads.get(context) ?? 0)) this.violations.add('a read is stale');
    }
    if (raft.role !== 'leader') return;
    if ((this.#leaders.get(raft.term) ?? id) !== id) this.violations.add('a term has two leaders');
    this.#leaders.set(raft.term, id);
  }

  #setDigest(id: string, index: number, digest: string): void {
    this.#server(id).digest = digest;
    this.#digests[index] ??= digest;
    if (this.#digests[index] !== digest) this.violations.add('servers applied different entries');
  }

  sync(id: string): void {
    const server = this.#server(id);
    server.synced = server.written;
    for (const { to, message } of server.afterSync.splice(0)) {
      if (to === id) this.act(id, (raft) => raft.step(id, message));
      else this.inFlight.push({ from: id, to, message });
    }
  }

  deliver({ from, to, message }: Packet): void {
    this.act(to, (raft) => raft.step(from, message));
  }

  /** Syncs and delivers until nothing is left. Messages that `passes` refuses are lost. */
  settle(passes: (packet: Packet) => boolean = () => true): void {
    const isUnsynced = ({ afterSync }: Server): boolean => afterSync.length > 0;
    do {
      for (const id of this.#servers.keys()) this.sync(id);
      for (const packet of this.inFlight.splice(0)) if (passes(packet)) this.deliver(packet);
    } while (this.inFlight.length > 0 || [...this.#servers.values()].some(isUnsynced));
  }

  /** Has a server start an election that no voter refuses for the sake of an earlier leader. */
  elect(id: string, passes?: (packet: Packet) => boolean): void {
    const timeoutNow: Message = { type: 'timeoutNow', term: this.raft(id).term };
    this.act(id, (raft) => raft.step('', timeoutNow));
    this.settle(passes);
  }

  heartbeat(id: string, passes?: (packet: Packet) => boolean): void {
    this.act(id, (raft) => raft.tick());
    this.settle(passes);
  }

  propose(id: string, command: string): void {
    this.act(id, (raft) => raft.canPropose && raft.propose(Buffer.from(command)));
  }

  reconfigure(id: string, configuration: Configuration): void {
    this.act(id, (raft) => raft.changeConfiguration(configuration));
  }

  read(id: string): void {
    this.#server(id).reads.set(++this.#context, this.committedIndex);
    this.act(id, (raft) => raft.readIndex(this.#context));
  }
}

/** Passes only the messages among the servers in `ids`. */
export const among =
  (ids: string) =>
  ({ from, to }: Packet): boolean =>
    ids.includes(from) && ids.includes(to);
