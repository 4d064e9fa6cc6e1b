/**
 * Puts a connection's CALLs and the changes that it hears of in order. The response to a CALL lists
 * the keys that it has read and written. The lists are applied in the order of the calls, whichever
 * node responds first. A change waits for the calls in progress, because it may be one of theirs.
 * Beyond the limits on memory, it counts as another client's.
 */
import {
  CHANGE_DELETE,
  CHANGE_READ,
  type ChangeReader,
  takeUsedKeys,
} from '../../../protocol/changes.js';
import type { ResponseReader } from '../../../protocol/responseReader.js';
import { STATUS } from '../../../protocol/status.js';
import { toLatin1 } from '../../../protocol/text.js';
import type { CallObserver } from '../respSession.js';
import type { Change } from './trackedKeys.js';

export interface CallListener {
  /** Returns the function that gets the call's list, which is empty if the call has failed. */
  onCall(isReadOnly: boolean): (used: readonly Change[]) => void;
  onChange(change: Change): void;
}

interface Call {
  readonly serial: number;
  readonly apply: (used: readonly Change[]) => void;
  /** Set by the response. */
  used: Change[] | undefined;
}

const MAX_BYTES = 512 * 1024;
const OVERHEAD_BYTES = 96;

const identityOf = ({ kind, key, version }: Change): string => `${kind} ${version} ${key}`;
const deleteOf = (key: string): string => `- ${key}`;
const bytesOf = (changes: readonly Change[]): number =>
  changes.reduce((sum, { key }) => sum + OVERHEAD_BYTES + key.length, 0);

export class OwnCalls implements CallObserver {
  readonly #listener: CallListener;
  /** By request id, the oldest first. */
  readonly #calls = new Map<number, Call>();
  /** The oldest first. */
  readonly #writes = new Set<string>();
  readonly #held: { readonly change: Change; readonly serial: number }[] = [];
  #serial = 0;
  #writeBytes = 0;
  #heldBytes = 0;
  #usedBytes = 0;

  constructor(listener: CallListener) {
    this.#listener = listener;
  }

  get memoryBytes(): number {
    return this.#writeBytes + this.#heldBytes + this.#usedBytes;
  }

  onCall(id: number, isReadOnly: boolean): void {
    const apply = this.#listener.onCall(isReadOnly);
    this.#calls.set(id, { serial: ++this.#serial, apply, used: undefined });
  }

  onResponse(response: ResponseReader): void {
    const call = this.#calls.get(response.id);
    if (call === undefined) return;
    call.used = response.status === STATUS.OK ? takeList(response) : [];
    this.#usedBytes += bytesOf(call.used);
    for (const [id, { serial, used, apply }] of this.#calls) {
      if (used === undefined) return;
      this.#calls.delete(id);
      this.#usedBytes -= bytesOf(used);
      for (const change of used) if (change.kind !== CHANGE_READ) this.#remember(change);
      apply(used);
      const waiting = this.#held.findIndex((held) => held.serial > serial);
      for (const { change } of this.#held.splice(0, waiting < 0 ? this.#held.length : waiting)) {
        this.#heldBytes -= bytesOf([change]);
        this.#listener.onChange(change);
      }
    }
  }

  #remember(change: Change): void {
    this.#forget(deleteOf(change.key));
    if (change.kind === CHANGE_DELETE) this.#add(deleteOf(change.key));
    this.#add(identityOf(change));
    if (this.#writeBytes <= MAX_BYTES) return;
    for (const oldest of this.#writes) if (this.#writeBytes > MAX_BYTES / 2) this.#forget(oldest);
  }

  #add(identity: string): void {
    if (!this.#writes.has(identity)) this.#writeBytes += OVERHEAD_BYTES + identity.length;
    this.#writes.add(identity);
  }

  #forget(identity: string): void {
    if (this.#writes.delete(identity)) this.#writeBytes -= OVERHEAD_BYTES + identity.length;
  }

  hasWritten(change: Change): boolean {
    return this.#writes.has(identityOf(change));
  }

  /** Whether the connection's last write of the key was a delete. */
  hasDeleted(key: string): boolean {
    return this.#writes.has(deleteOf(key));
  }

  onChange(change: Change): void {
    if (this.#calls.size === 0 || this.#heldBytes > MAX_BYTES) this.#listener.onChange(change);
    else {
      this.#held.push({ change, serial: this.#serial });
      this.#heldBytes += bytesOf([change]);
    }
  }
}

/** Removes the list from the body. */
function takeList(response: ResponseReader): Change[] {
  const reader = takeUsedKeys(response);
  const used: Change[] = [];
  while (reader.next()) used.push(changeOf(reader));
  return used;
}

export function changeOf(reader: ChangeReader): Change {
  return { kind: reader.kind, key: toLatin1(reader.key()), version: reader.version() };
}
