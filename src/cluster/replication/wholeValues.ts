/**
 * Sends a peer the whole value of a key in place of the edits that it could not apply.
 *
 *   BEHIND ─▶ read the key from the local store ─▶ MERGE ─▶ applied ─▶ its edits are acknowledged
 *
 * A key has one value on its way at a time, which stands for all edits up to its version. If this
 * node no longer has an edit, the edit counts as rejected. It then sends a tombstone just below the
 * edit, so that the peer does not serve the older value.
 *
 * An oversized collection takes long to copy, and would be out of date each time. So the edits that
 * the peer has refused meanwhile are sent again after it, before any new one.
 */
import type { Clock } from '../../base/clock.js';
import { higherVersion } from '../../base/databases.js';
import { ignore } from '../../base/ignore.js';
import { invariant } from '../../base/invariant.js';
import { runTask, suspend, type Task } from '../../base/task.js';
import type { ResponseCallback } from '../../pipeline/sessions/localClient.js';
import { firstRequest } from '../../protocol/requestReader.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { FIRST_ERROR, STATUS } from '../../protocol/status.js';
import { FLAG_VERSION } from '../../protocol/wire.js';
import { copyInParts } from './partCopy.js';
import {
  decodeReplicaResponse,
  mergeRequest,
  peekRequest,
  tombstoneRequest,
} from './replicaRequests.js';

export interface LocalStore {
  readonly clock: Pick<Clock, 'nowMs'>;
  /** Sends a request to the local store. Calls back once, asynchronously. */
  readonly sendLocal: (request: Uint8Array, callback: ResponseCallback) => void;
}

export interface WholeValuesDeps extends LocalStore {
  /** Whether another value may be read. It bounds the memory that the values take. */
  readonly hasRoom: () => boolean;
  /** Sends MERGEs, and calls back with their highest final status once the peer has them. */
  readonly send: (request: Uint8Array, done: (status: number) => void) => void;
  /**
   * The edits of a key that have been sent and not acknowledged, in order. They are views of
   * frames, whose buffers may be reused after the next response.
   */
  readonly editsInFlight: (key: Uint8Array) => Uint8Array[];
  readonly onRejected: (status: number) => void;
}

interface BehindKey {
  readonly name: string;
  readonly key: Uint8Array;
  edits: { readonly version: bigint; readonly done: () => void }[];
  /** Ends the copy in parts that is waiting for the peer, which frees its snapshot. */
  abort?: (() => void) | undefined;
}

const RETRIED_STATUSES: readonly number[] = [
  STATUS.NOT_FOUND,
  STATUS.BEHIND,
  STATUS.BUSY,
  STATUS.UNAVAILABLE,
];

export class WholeValues {
  sentCount = 0;
  /** The copies in parts that are running. */
  copies = 0;
  readonly #deps: WholeValuesDeps;
  /** By the key's bytes as a Latin-1 string. */
  readonly #keys = new Map<string, BehindKey>();
  /** The keys that are still to be read, oldest first. */
  readonly #unread = new Set<BehindKey>();
  #isReading = false;

  constructor(deps: WholeValuesDeps) {
    this.#deps = deps;
  }

  get isPending(): boolean {
    return this.#keys.size > 0;
  }

  /** Calls back once the peer has this version of the key or a newer one, or after `onRejected`. */
  replace(key: Uint8Array, version: bigint, done: () => void): void {
    const name = Buffer.from(key).toString('latin1');
    let behind = this.#keys.get(name);
    if (behind === undefined) {
      behind = { name, key: Uint8Array.from(key), edits: [] };
      this.#keys.set(name, behind);
      this.#unread.add(behind);
    }
    behind.edits.push({ version, done });
    this.readNext();
  }

  /** Forgets all edits without calling back. */
  clear(): void {
    const keys = [...this.#keys.values()];
    this.#keys.clear();
    this.#unread.clear();
    for (const { abort } of keys) abort?.();
  }

  /** Must also be called periodically, to retry a read that has failed. */
  readNext(): void {
    if (this.#unread.size === 0 || this.#isReading || !this.#deps.hasRoom()) return;
    const behind = this.#unread.values().next().value as BehindKey;
    // An edit that is reported during the read may be newer than the value.
    const editVersion = behind.edits.map(({ version }) => version).reduce(higherVersion);
    this.#isReading = true;
    this.#deps.sendLocal(peekRequest(behind.key, true), (response) => {
      this.#isReading = false;
      if (response === undefined || response.status === STATUS.BUSY) return;
      if (this.#unread.delete(behind)) this.#send(behind, editVersion, response);
      this.readNext();
    });
  }

  #send(behind: BehindKey, editVersion: bigint, response: ResponseReader): void {
    invariant(
      this.#keys.get(behind.name) === behind,
      'a whole value is sent only while edits wait for it',
    );
    const { clock, send, onRejected } = this.#deps;
    const local = decodeReplicaResponse('', response);
    const version = local?.version ?? 0n;
    // After an eviction, this node may have been given an older copy again.
    const isLost = local === undefined || version < editVersion;
    if (isLost) onRejected(STATUS.BEHIND);
    if (!isLost && local.isOversized) {
      this.copies++;
      runTask(this.#sendParts(behind), (sent) => {
        this.copies--;
        if (this.#keys.get(behind.name) !== behind) return;
        if (sent === undefined) this.#unread.add(behind);
        else this.#finish(behind, higherVersion(sent, editVersion));
      });
      return;
    }
    const request = isLost
      ? tombstoneRequest(behind.key, editVersion - 1n, clock.nowMs())
      : mergeRequest(behind.key, local, clock.nowMs());
    if (isLost && version > 0n) this.#deps.sendLocal(request, ignore);
    this.sentCount++;
    send(request, () => this.#finish(behind, higherVersion(version, editVersion)));
  }

  /** Returns the version up to which edits are finished, or undefined to try again. */
  *#sendParts(behind: BehindKey): Task<bigint | undefined> {
    const { clock, sendLocal, editsInFlight } = this.#deps;
    const { key } = behind;
    let version = 0n;
    const status = yield* copyInParts(sendLocal, key, (part) => {
      version = part.version ?? 0n;
      return this.#merge(behind, mergeRequest(key, part, clock.nowMs()));
    });
    if (RETRIED_STATUSES.includes(status)) return undefined;
    this.sentCount++;
    if (status >= FIRST_ERROR) return version;
    const versionOf = (edit: Uint8Array): bigint => firstRequest(edit).field(FLAG_VERSION) ?? 0n;
    const edits = editsInFlight(key).filter((edit) => versionOf(edit) > version);
    if (edits.length === 0) return version;
    const lastVersion = edits.map(versionOf).reduce(higherVersion);
    const isApplied = !RETRIED_STATUSES.includes(yield* this.#merge(behind, Buffer.concat(edits)));
    return isApplied ? lastVersion : version;
  }

  *#merge(behind: BehindKey, requests: Uint8Array): Task<number> {
    if (this.#keys.get(behind.name) !== behind) return STATUS.UNAVAILABLE;
    return yield* suspend<number>((resume) => {
      behind.abort = () => resume(STATUS.UNAVAILABLE);
      this.#deps.send(requests, (status) => {
        behind.abort = undefined;
        resume(status);
      });
    });
  }

  #finish(behind: BehindKey, upToVersion: bigint): void {
    const finished = behind.edits.filter(({ version }) => version <= upToVersion);
    behind.edits = behind.edits.filter(({ version }) => version > upToVersion);
    if (behind.edits.length > 0) this.#unread.add(behind);
    else this.#keys.delete(behind.name);
    for (const { done } of finished) done();
    this.readNext();
  }
}
