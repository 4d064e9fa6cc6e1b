/**
 * The time up to which this cluster is known to have a remote cluster's deletes. Once that is more
 * than the tombstone grace period ago, the clusters are *separated*: either may hold keys whose
 * tombstones the other has dropped, and a resync would bring those back.
 *
 * The time belongs to the cluster, not to the node. A node that is new, or was down, takes the
 * latest one of its peers, so that restarts during a separation do not hide it.
 */
import { messageOf } from '../../base/errors.js';
import type { Device } from '../../persistence/disk/device.js';
import { readLine, writeLine } from '../../persistence/disk/lineFile.js';
import type { NodeContext } from '../replication/nodeContext.js';
import { TOMBSTONE_GRACE_MS } from '../replication/replicatedWrite.js';

export interface Contact {
  /** The remote cluster's id. A cluster that was set up anew has another, and no old keys. */
  readonly clusterId: string;
  /** Unix milliseconds. */
  readonly timeMs: number;
}

export interface RemoteContactsDeps extends Pick<NodeContext, 'clock' | 'log'> {
  readonly name: string;
  /** Absent without a data directory. */
  readonly location?: { readonly device: Device; readonly folder: string } | undefined;
  /** The contacts that the live peers know; undefined unless all responded. Never rejects. */
  readonly fetchPeerContacts: (name: string) => Promise<readonly Contact[] | undefined>;
}

const LINE = /^([0-9a-f]{16}) (\d{1,15})$/;
/** Stands for every cluster id. A corrupt file reads as this, with the time 0. */
const ANY_CLUSTER = '';
const SAVE_INTERVAL_MS = 600_000;
const FIRST_POLL_MS = 200;
const POLL_INTERVAL_MS = 5_000;

export class RemoteContacts {
  readonly #deps: RemoteContactsDeps;
  readonly #fileName: string;
  #contact: Contact | undefined;
  #saved: Contact | undefined;
  #hasPolled = false;
  #nextPollMs = 0;

  /** Throws if the file cannot be read. */
  constructor(deps: RemoteContactsDeps) {
    this.#deps = deps;
    this.#fileName = `cluster.remote.${deps.name}`;
    this.#contact = this.#load();
    this.#saved = this.#contact;
  }

  get contact(): Contact | undefined {
    return this.#contact;
  }

  /** False while this node has no time of its own and has yet to hear from its peers. */
  get isKnown(): boolean {
    return this.#contact !== undefined || this.#hasPolled;
  }

  /** `clusterId` is undefined while the remote topology is unknown. */
  isSeparated(clusterId: string | undefined): boolean {
    const contact = this.#contact;
    if (contact === undefined || !this.#isAbout(clusterId ?? contact.clusterId)) return false;
    return this.#deps.clock.nowMs() - contact.timeMs > TOMBSTONE_GRACE_MS;
  }

  #isAbout(clusterId: string): boolean {
    return [clusterId, ANY_CLUSTER].some((id) => id === this.#contact?.clusterId);
  }

  /** Starts counting if this is the first contact with that cluster. */
  onConnected(clusterId: string): void {
    if (!this.#isAbout(clusterId)) this.#set({ clusterId, timeMs: this.#deps.clock.nowMs() });
  }

  /** Records that no delete before `timeMs` can be undone by a resync. */
  advance(contact: Contact): void {
    if (contact.timeMs > (this.#contact?.timeMs ?? -1)) this.#set(contact);
  }

  /** Asks the peers when due. `nowMs` is monotonic. */
  tick(nowMs: number): void {
    if (nowMs < this.#nextPollMs || (this.isKnown && !this.isSeparated(undefined))) return;
    this.#nextPollMs = Number.POSITIVE_INFINITY;
    void this.#pollPeers();
  }

  async #pollPeers(): Promise<void> {
    const { name, clock, fetchPeerContacts } = this.#deps;
    const contacts = await fetchPeerContacts(name);
    for (const contact of contacts ?? []) this.advance(contact);
    this.#hasPolled ||= contacts !== undefined;
    this.#nextPollMs = clock.monotonicMs() + (this.#hasPolled ? POLL_INTERVAL_MS : FIRST_POLL_MS);
  }

  #set(contact: Contact): void {
    const saved = this.#saved;
    this.#contact = contact;
    const isRecent = saved !== undefined && contact.timeMs - saved.timeMs < SAVE_INTERVAL_MS;
    if (!isRecent || saved.clusterId !== contact.clusterId) this.#save(contact);
  }

  #load(): Contact | undefined {
    if (this.#deps.location === undefined) return undefined;
    const { device, folder } = this.#deps.location;
    const line = readLine(device, folder, this.#fileName);
    if (line === undefined) return undefined;
    const [, clusterId = ANY_CLUSTER, time = 0] = LINE.exec(line) ?? [];
    return { clusterId, timeMs: Number(time) };
  }

  #save(contact: Contact): void {
    const { name, location, log } = this.#deps;
    this.#saved = contact;
    if (location === undefined) return;
    const line = `${contact.clusterId} ${Math.floor(contact.timeMs)}`;
    try {
      writeLine(location.device, location.folder, this.#fileName, line);
    } catch (error) {
      log.warn(
        { remote: name, reason: messageOf(error) },
        'failed to save the time of last contact with a remote cluster',
      );
    }
  }
}
