/**
 * Push/pull state sync, as in HashiCorp's memberlist. A node periodically exchanges its full state
 * with a random member. This repairs missed broadcasts and brings a joining node up to date in one
 * step.
 */
import { tryDecode } from '../../base/fields.js';
import type { Runtime } from '../../base/runtime.js';
import type { Timer } from '../../base/timers.js';
import { RPC_TOPICS, type Rpc } from '../transport/rpc.js';
import type { GossipStats } from './gossipStats.js';
import { type GossipMember, isPresent, type MemberRecord } from './member.js';
import type { MemberList } from './memberList.js';
import type { AppState } from './message.js';
import { sample } from './prober.js';
import { encodeState, readState } from './stateCodec.js';

/** How often a node syncs with a random member. */
export const PUSH_PULL_INTERVAL_MS = 20_000;
const TIMEOUT_MS = 5_000;
/** Expected number of nodes that sync with a new member. */
const JOIN_SYNC_NODES = 3;

export interface PushPullDeps extends Pick<Runtime, 'timers' | 'random'> {
  readonly memberList: MemberList;
  readonly appStates: ReadonlyMap<number, AppState>;
  readonly rpc: Rpc;
  readonly applyUpdate: (record: MemberRecord) => void;
  readonly applyAppState: (appState: AppState) => void;
  readonly stats: GossipStats;
}

/** Initiates and serves full state syncs. */
export class PushPull {
  readonly #deps: PushPullDeps;
  #timer: Timer | undefined;

  constructor(deps: PushPullDeps) {
    this.#deps = deps;
    deps.rpc.serve(RPC_TOPICS.members, (_, body, reply) => {
      if (this.learn(body) !== undefined) reply(this.localState());
    });
  }

  /** Starts the periodic sync. */
  start(): void {
    this.#timer = this.#deps.timers.every(PUSH_PULL_INTERVAL_MS, () => this.#syncRandom());
  }

  /** Stops the periodic sync. */
  stop(): void {
    this.#timer?.cancel();
  }

  /** This node's encoded state. */
  localState(): Uint8Array {
    const { memberList, appStates, random } = this.#deps;
    return encodeState(memberList.self, memberList.all(), [...appStates.values()], random);
  }

  /**
   * Merges a remote state and returns its sender. A member that is live here but dead there becomes
   * suspect, so that it has a chance to refute.
   */
  learn(body: Uint8Array): GossipMember | undefined {
    const { memberList, applyUpdate, applyAppState, stats } = this.#deps;
    const localState = tryDecode(() => readState(body));
    if (localState === undefined) {
      stats.malformed++;
      return undefined;
    }
    const suspectedBy = localState.records[0]?.id ?? '';
    for (const record of localState.records) {
      const known = memberList.get(record.id);
      const downgrade = record.state === 'dead' && known !== undefined && isPresent(known);
      applyUpdate(downgrade ? { ...record, state: 'suspect', suspectedBy } : record);
    }
    for (const appState of localState.appStates) applyAppState(appState);
    return memberList.get(suspectedBy);
  }

  /** Syncs with a new member, with a probability such that only a few nodes do. */
  onMemberJoined(member: GossipMember): void {
    const { memberList, random } = this.#deps;
    if (random.below(memberList.presentCount) < JOIN_SYNC_NODES) this.syncWith(member.id);
  }

  #syncRandom(): void {
    const { memberList, random } = this.#deps;
    const [member] = sample(memberList.others(), 1, random);
    if (member !== undefined) this.syncWith(member.id);
  }

  /** `to` is a member's id, or an address as for `Rpc.request`. */
  syncWith(to: string): void {
    const { rpc } = this.#deps;
    rpc.request(to, RPC_TOPICS.members, this.localState(), TIMEOUT_MS, (response) => {
      if (response !== undefined) this.learn(response);
    });
  }
}
