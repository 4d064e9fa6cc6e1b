/**
 * Recognizes a connection's own writes in the change stream, for NOLOOP. The response to each of
 * its CALLs lists them. A change can arrive before that response, so it waits for the calls that
 * are in progress. Beyond the limits on memory, a change counts as another client's.
 */
import { binaryName, CHANGE_DELETE, ChangeReader } from '../../../protocol/changes.js';
import { ProtocolError } from '../../../protocol/errors.js';
import type { ResponseReader } from '../../../protocol/responseReader.js';
import { STATUS } from '../../../protocol/status.js';
import type { CallObserver } from '../respSession.js';
import type { Change } from './trackedKeys.js';

const MAX_BYTES = 512 * 1024;
const OVERHEAD_BYTES = 96;
const LENGTH_BYTES = 8;

/** A client that has deleted a key need not hear of other deletes, until the key is written. */
const deleteOf = (key: string): string => `- ${key}`;
const identityOf = ({ kind, key, version }: Change): string =>
  kind === CHANGE_DELETE ? deleteOf(key) : `${version} ${key}`;

export class OwnWrites implements CallObserver {
  readonly #report: (key: string) => void;
  /** The serial numbers of the calls in progress, ascending, by request id. */
  readonly #calls = new Map<number, number>();
  /** The oldest first. */
  readonly #writes = new Set<string>();
  readonly #held: { readonly change: Change; readonly serial: number }[] = [];
  #serial = 0;
  /** The last call that started before the last tracked read. */
  #readSerial = 0;
  #writeBytes = 0;
  #heldBytes = 0;

  /** `report` gets the keys that other clients have changed. */
  constructor(report: (key: string) => void) {
    this.#report = report;
  }

  get memoryBytes(): number {
    return this.#writeBytes + this.#heldBytes;
  }

  onCall(id: number): void {
    this.#calls.set(id, ++this.#serial);
  }

  onResponse(response: ResponseReader): void {
    const ownSerial = this.#calls.get(response.id);
    if (ownSerial === undefined) return;
    this.#calls.delete(response.id);
    if (response.status === STATUS.OK) {
      const end = response.bodyEnd - LENGTH_BYTES;
      response.bodyEnd = end - response.view.getUint32(end, true);
      if (response.bodyEnd < response.bodyAt) throw new ProtocolError('malformed list of writes');
      const change = new ChangeReader(response.bytes.subarray(response.bodyEnd, end));
      // See `onRead`.
      const isReadAgain = ownSerial <= this.#readSerial;
      while (change.next())
        if (change.kind !== CHANGE_DELETE || !isReadAgain) this.#remember(changeOf(change));
    }
    const [oldest = Number.POSITIVE_INFINITY] = this.#calls.values();
    const waiting = this.#held.findIndex(({ serial }) => serial >= oldest);
    for (const { change } of this.#held.splice(0, waiting < 0 ? this.#held.length : waiting)) {
      this.#heldBytes -= OVERHEAD_BYTES + change.key.length;
      this.#decide(change);
    }
  }

  #remember(change: Change): void {
    const identity = identityOf(change);
    this.#forget(deleteOf(change.key));
    this.#writes.add(identity);
    this.#writeBytes += OVERHEAD_BYTES + identity.length;
    if (this.#writeBytes <= MAX_BYTES) return;
    for (const oldest of this.#writes) if (this.#writeBytes > MAX_BYTES / 2) this.#forget(oldest);
  }

  #forget(identity: string): void {
    if (this.#writes.delete(identity)) this.#writeBytes -= OVERHEAD_BYTES + identity.length;
  }

  /** The client may be about to cache a value of the key, whose writer it has not heard of. */
  onRead(key: string): void {
    this.#readSerial = this.#serial;
    this.#forget(deleteOf(key));
  }

  onChange(change: Change): void {
    if (this.#calls.size === 0 || this.#heldBytes > MAX_BYTES) this.#decide(change);
    else {
      this.#held.push({ change, serial: this.#serial });
      this.#heldBytes += OVERHEAD_BYTES + change.key.length;
    }
  }

  #decide(change: Change): void {
    if (this.#writes.has(identityOf(change))) return;
    this.#forget(deleteOf(change.key));
    this.#report(change.key);
  }

  /** After a flush, since the writes that followed its deletes may have been missed. */
  clear(): void {
    this.#writes.clear();
    this.#writeBytes = 0;
  }
}

export function changeOf(reader: ChangeReader): Change {
  return { kind: reader.kind, key: binaryName(reader.key()), version: reader.version() };
}
