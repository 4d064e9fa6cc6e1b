/**
 * Knows which forwarded writes may still be on their way from the peer that has executed them to
 * the other owners. If that peer fails, a read of any other key can use a copy, and still sees
 * every write that was acknowledged through this node.
 *
 * A peer that has failed cannot be asked. So while there are writes, the node regularly asks
 * each peer to confirm that all its replicas have them.
 */
import { routingSlotOf } from '../../../base/slot.js';
import type { Timer } from '../../../base/timers.js';
import { u16At, u32At } from '../../../protocol/bytes.js';
import { isCall, isCallPart } from '../../../protocol/commands.js';
import { firstRequest, valueOffsetOf } from '../../../protocol/requestReader.js';
import { isMarkedOneKey, slotsOf } from '../../../protocol/resp/call.js';
import {
  REQUEST_FLAGS_AT,
  REQUEST_KEY_LENGTH_AT,
  REQUEST_OPCODE_AT,
} from '../../../protocol/wire.js';
import type { Member } from '../../../topology/topology.js';
import { isAfter } from '../../shared/forwardedWrites.js';
import { hashKey } from '../keyOrder.js';
import { isResponsive } from '../peerHealth.js';
import type { RequestContext } from '../requestContext.js';
import { ALL_REPLICAS, type Delivery } from './delivery.js';

export interface RecentWritesDeps extends RequestContext {
  readonly delivery: Pick<Delivery, 'confirm'>;
}

/** The time between the checks of a peer grows with their number, which bounds the node's rate. */
const CHECK_MS = { perPeer: 100, max: 2_000 };

/** Stands for all keys of a slot, any of which a script or a transaction may have written. */
const hashSlot = (slot: number): number => Math.imul(slot + 1, 0x9e3779b1) >>> 2;

/** A peer that has executed writes of this thread which its replicas may lack. */
interface Unconfirmed {
  readonly row: number;
  /** The interval of the last of them. */
  interval: number;
  /** The peer's replicated interval at the last tick. If it has grown, another thread checks. */
  replicated: number | undefined;
  isChecking: boolean;
}

export class RecentWrites {
  readonly #deps: RecentWritesDeps;
  readonly #unconfirmed = new Map<string, Unconfirmed>();
  #timer: Timer | undefined;

  constructor(deps: RecentWritesDeps) {
    this.#deps = deps;
  }

  /** Records the write at `at`, once the peer that has executed it has responded. */
  record({ id }: Member, frame: Uint8Array, at: number): void {
    const { view, progress, calls } = this.#deps;
    const keyEnd = valueOffsetOf(frame, at);
    const keyAt = keyEnd - u16At(frame, at + REQUEST_KEY_LENGTH_AT);
    if (view.isDurable(frame, keyAt, keyEnd)) return;
    const opcode = frame[at + REQUEST_OPCODE_AT] as number;
    const writes = progress.forwardedWrites;
    const { interval } = writes;
    const peer = this.#unconfirmed.get(id) ?? this.#add(id);
    peer.interval = interval;
    if (!isCall(opcode) || isMarkedOneKey(frame, keyEnd) || calls.hasOnlyKey(frame, at)) {
      writes.recordKey(peer.row, hashKey(frame, keyAt, keyEnd), interval);
      if (writes.hasSlots)
        writes.recordSlot(routingSlotOf(view.unsharded, frame, keyAt, keyEnd), interval);
      return;
    }
    const slots = isCallPart(opcode, u16At(frame, at + REQUEST_FLAGS_AT))
      ? slotsOf(frame, keyEnd, at + u32At(frame, at))
      : [routingSlotOf(view.unsharded, frame, keyAt, keyEnd)];
    for (const slot of slots) {
      writes.recordKey(peer.row, hashSlot(slot), interval);
      if (writes.hasSlots) writes.recordSlot(slot, interval);
    }
  }

  #add(id: string): Unconfirmed {
    const row = this.#deps.progress.peers.rowOf(id) ?? 0;
    const peer = { row, interval: 0, replicated: this.#replicated(id), isChecking: false };
    this.#unconfirmed.set(id, peer);
    this.#schedule();
    return peer;
  }

  /** Whether the replicas of a peer may lack a write of the keys that a request reads. */
  affect({ id }: Member, request: Uint8Array): boolean {
    const { view, progress, calls } = this.#deps;
    const { opcode, keyAt, valueAt } = firstRequest(request);
    const own = request.subarray(keyAt, valueAt);
    const row = progress.peers.rowOf(id) ?? 0;
    const isRecent = (hash: number): boolean =>
      progress.forwardedWrites.mayBeUnreplicated(row, hash);
    if (isRecent(hashSlot(routingSlotOf(view.unsharded, own)))) return true;
    const keys = isCall(opcode) ? calls.keysOf(request, own) : [own];
    const isWritten = (key: Uint8Array): boolean => isRecent(hashKey(key, 0, key.length));
    return keys?.some(isWritten) ?? true;
  }

  #replicated(id: string): number | undefined {
    const { progress } = this.#deps;
    const row = progress.peers.rowOf(id);
    return row === undefined ? undefined : progress.forwardedWrites.replicatedInterval(row);
  }

  #schedule(): void {
    if (this.#timer !== undefined || this.#unconfirmed.size === 0) return;
    const { view, timers } = this.#deps;
    const delayMs = Math.min(CHECK_MS.max, CHECK_MS.perPeer * view.peers.length);
    this.#timer = timers.after(delayMs, () => {
      this.#timer = undefined;
      for (const [id, unconfirmed] of this.#unconfirmed) this.#tick(id, unconfirmed);
      this.#schedule();
    });
    this.#timer.unref();
  }

  #tick(id: string, unconfirmed: Unconfirmed): void {
    const { view, progress, delivery } = this.#deps;
    const member = view.isAlive(id) ? view.memberOf(id) : undefined;
    const replicated = this.#replicated(id);
    if (!member || replicated === undefined || !isAfter(unconfirmed.interval, replicated)) {
      this.#unconfirmed.delete(id);
      return;
    }
    const isDue = replicated === unconfirmed.replicated && !unconfirmed.isChecking;
    unconfirmed.replicated = replicated;
    if (!isDue || !isResponsive(this.#deps, member)) return;
    const interval = progress.forwardedWrites.endInterval();
    unconfirmed.isChecking = true;
    delivery.confirm({ writer: id, holder: ALL_REPLICAS }, (verdict) => {
      const row = progress.peers.rowOf(id);
      unconfirmed.isChecking = false;
      if (verdict !== 'met' || row === undefined) return;
      progress.forwardedWrites.raiseReplicatedInterval(row, interval);
      unconfirmed.replicated = interval;
    });
  }

  stop(): void {
    this.#timer?.cancel();
  }
}
