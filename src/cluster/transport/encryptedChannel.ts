/**
 * An encrypted, authenticated datagram channel with replay protection.
 *
 * A shared key with random nonces is not enough: a recorded datagram could be replayed to the same
 * or another node, and a restarted node cannot tell which datagrams are old. So each datagram
 * carries the sender's boot id, the receiver's boot id and a counter, all authenticated, and the
 * receiver keeps a `ReplayWindow` per sender. A boot id is trusted only after it proves liveness by
 * returning a fresh cookie:
 *
 *   A (knows B's endpoint)                         B
 *   handshake: to anyone, challenge a     ------>
 *                                         <------  handshake: to A, proof a, challenge b
 *   A trusts B
 *   handshake: to B, proof b              ------>
 *                                                  B trusts A
 *
 * A few bodies are queued briefly during the handshake. A body from an untrusted boot id, or
 * addressed to an earlier boot of the receiver, triggers a new handshake. A replayed handshake only
 * causes one response, whose challenge the attacker cannot meet.
 *
 * A proof that comes too late gets no new challenge, or two slow nodes would challenge each other
 * forever. The handshake ends there, and its initiator backs off.
 *
 * A host with several addresses may respond from another one than it was sent to. So the first
 * handshake ends with its destination, which the response repeats if it is the responder's own. The
 * proof alone would not do: an attacker can deliver the challenge to another node. A node that gets
 * a body for another boot id names that id in place of a proof, so that the sender forgets it.
 * A replay of that notice costs one more handshake, and never makes a boot id trusted.
 *
 * The nonce is the 48-bit counter. It never repeats under a sender's key, which is derived anew for
 * each boot (`GossipKeyring`).
 */

import { createCipheriv, createDecipheriv, type KeyObject } from 'node:crypto';
import { asBuffer } from '../../base/asBuffer.js';
import { backoffMs } from '../../base/backoff.js';
import type { Runtime } from '../../base/runtime.js';
import { setLatest } from '../../base/setLatest.js';
import { type BodyHandler, type Channel, ChannelStats, type Datagrams } from './channel.js';
import { COOKIE_BYTES, Cookies } from './cookies.js';
import {
  AUTH_TAG_BYTES,
  clusterTag,
  ENCRYPTED_HEADER_BYTES,
  ENVELOPE,
  PACKET_TYPES,
  packetTypeOf,
  senderOf,
  writeEnvelope,
} from './envelope.js';
import type { GossipKeyring } from './gossipKeyring.js';
import { ReplayWindow } from './replayWindow.js';

const CIPHER = 'aes-256-gcm';
const NONCE_BYTES = 12;
const UNKNOWN_BOOT_ID = '0'.repeat(16);
const NO_COOKIE = '0'.repeat(2 * COOKIE_BYTES);
/** A handshake body is a proof and a challenge, each a cookie or zeros, then a destination. */
export const HANDSHAKE_BYTES = 2 * COOKIE_BYTES;
/** Maximum trusted boot ids. The least recently seen must repeat the handshake. */
const SESSIONS_MAX = 4_096;
/** Limits on endpoints with queued bodies, and on bodies per endpoint. */
const WAITING_MAX = 256;
const WAITING_BODIES_MAX = 8;
/** How long a body stays queued. */
const WAIT_MS = 1_000;
/** Minimum interval between handshakes initiated to one endpoint. */
const HANDSHAKE_RETRY_MS = 150;
/** The interval doubles with each late proof, up to this. */
const MAX_HANDSHAKE_RETRY_MS = 5_000;

export interface EncryptedChannelDeps extends Pick<Runtime, 'clock' | 'random'> {
  readonly datagrams: Datagrams;
  readonly keyring: GossipKeyring;
  readonly cluster: string;
  readonly bootId: string;
}

interface Waiting {
  handshakeMs: number;
  lateProofs: number;
  bodies: { readonly body: Uint8Array; readonly sinceMs: number }[];
}

interface Decrypted {
  readonly from: string;
  readonly to: string;
  readonly counter: number;
  readonly body: Buffer;
}

/** The gossip channel used when the cluster has keys. */
export class EncryptedChannel implements Channel {
  readonly stats = new ChannelStats();
  readonly #deps: EncryptedChannelDeps;
  readonly #cluster: number;
  readonly #cookies: Cookies;
  /** Trusted boot ids, least recently seen first. */
  readonly #sessions = new Map<string, ReplayWindow>();
  /** The trusted boot id at each endpoint. */
  readonly #bootIds = new Map<string, string>();
  /** By endpoint, least recently addressed first. */
  readonly #waiting = new Map<string, Waiting>();
  #counter = 0;
  #onBody: BodyHandler = () => {};

  constructor(deps: EncryptedChannelDeps) {
    this.#deps = deps;
    this.#cluster = clusterTag(deps.cluster);
    this.#cookies = new Cookies(deps.clock, deps.random);
    deps.datagrams.onDatagram((from, bytes) => this.#receive(from, bytes));
  }

  onBody(handler: BodyHandler): void {
    this.#onBody = handler;
  }

  isOwn(endpoint: string): boolean {
    return this.#deps.datagrams.isOwn(endpoint);
  }

  send(endpoint: string, body: Uint8Array): void {
    const bootId = this.#bootIds.get(endpoint);
    if (bootId !== undefined && this.#sessions.has(bootId)) {
      this.#sendEncrypted(endpoint, PACKET_TYPES.encrypted, bootId, body);
    } else this.#enqueue(endpoint, body);
  }

  /** Queues a body until the handshake with the endpoint completes. */
  #enqueue(endpoint: string, body: Uint8Array): void {
    const nowMs = this.#deps.clock.monotonicMs();
    const waiting = this.#waiting.get(endpoint) ?? {
      handshakeMs: -HANDSHAKE_RETRY_MS,
      lateProofs: 0,
      bodies: [],
    };
    // Refusing the newest instead would let silent endpoints block handshakes with live ones.
    setLatest(this.#waiting, endpoint, waiting, WAITING_MAX);
    waiting.bodies = waiting.bodies.filter(({ sinceMs }) => nowMs - sinceMs < WAIT_MS);
    if (waiting.bodies.length >= WAITING_BODIES_MAX) waiting.bodies.shift();
    waiting.bodies.push({ body: Uint8Array.from(body), sinceMs: nowMs });
    const retryMs = backoffMs(waiting.lateProofs, HANDSHAKE_RETRY_MS, MAX_HANDSHAKE_RETRY_MS);
    if (nowMs - waiting.handshakeMs < retryMs) return;
    waiting.handshakeMs = nowMs;
    this.#sendHandshake(endpoint, UNKNOWN_BOOT_ID, NO_COOKIE, endpoint, endpoint);
  }

  /** Sends `proof`, and a challenge if `challengeFor` is set. */
  #sendHandshake(
    endpoint: string,
    to: string,
    proof: string,
    challengeFor: string | undefined,
    destination = '',
  ): void {
    const challenge = challengeFor === undefined ? NO_COOKIE : this.#cookies.issue(challengeFor);
    if (challenge === undefined) return;
    this.stats.handshakes++;
    this.#sendEncrypted(
      endpoint,
      PACKET_TYPES.handshake,
      to,
      Buffer.concat([Buffer.from(proof + challenge, 'hex'), Buffer.from(destination, 'latin1')]),
    );
  }

  #sendEncrypted(endpoint: string, type: number, to: string, body: Uint8Array): void {
    const { bootId, keyring, datagrams } = this.#deps;
    const datagram = Buffer.allocUnsafe(ENCRYPTED_HEADER_BYTES + body.length + AUTH_TAG_BYTES);
    this.#counter++;
    writeEnvelope(datagram, type, this.#cluster, bootId);
    datagram.write(to, ENVELOPE.to, 'hex');
    datagram.writeUIntLE(this.#counter, ENVELOPE.counter, 6);
    datagram.writeUInt16LE(keyring.primaryTag, ENVELOPE.keyTag);
    const cipher = createCipheriv(CIPHER, keyring.encryptionKey(bootId), nonceOf(this.#counter));
    cipher.setAAD(datagram.subarray(0, ENCRYPTED_HEADER_BYTES));
    datagram.set(cipher.update(body), ENCRYPTED_HEADER_BYTES);
    cipher.final();
    datagram.set(cipher.getAuthTag(), ENCRYPTED_HEADER_BYTES + body.length);
    this.stats.sent++;
    this.stats.sentBytes += datagram.length;
    datagrams.send(endpoint, datagram);
  }

  #receive(endpoint: string, bytes: Uint8Array): void {
    const datagram = asBuffer(bytes);
    this.stats.received++;
    this.stats.receivedBytes += datagram.length;
    const type = packetTypeOf(datagram, this.#cluster);
    if (type === undefined) {
      this.stats.malformed++;
      return;
    }
    const decrypted = type === PACKET_TYPES.plain ? undefined : this.#decrypt(datagram);
    if (decrypted === undefined) this.stats.forged++;
    else if (decrypted.from === this.#deps.bootId) this.#onOwnDatagram(endpoint);
    else if (type === PACKET_TYPES.handshake) this.#onHandshake(endpoint, decrypted);
    else this.#onData(endpoint, decrypted);
  }

  /** Handles this node's own datagram, which was either sent to itself or replayed. */
  #onOwnDatagram(endpoint: string): void {
    if (!this.isOwn(endpoint)) this.stats.replayed++;
  }

  #decrypt(datagram: Buffer): Decrypted | undefined {
    const from = senderOf(datagram);
    const to = datagram.toString('hex', ENVELOPE.to, ENVELOPE.to + 8);
    const counter = datagram.readUIntLE(ENVELOPE.counter, 6);
    const keys = this.#deps.keyring.keysFor(from, datagram.readUInt16LE(ENVELOPE.keyTag));
    for (const key of keys) {
      const body = decrypt(datagram, key, counter);
      if (body !== undefined) return { from, to, counter, body };
    }
    return undefined;
  }

  #onData(endpoint: string, { from, to, counter, body }: Decrypted): void {
    const session = this.#sessions.get(from);
    if (session === undefined || to !== this.#deps.bootId) {
      // The sender is untrusted, or addressed an earlier boot of this node.
      const staleBootId = to === this.#deps.bootId ? UNKNOWN_BOOT_ID : to;
      this.#sendHandshake(endpoint, from, staleBootId + UNKNOWN_BOOT_ID, from);
      return;
    }
    if (!session.admit(counter)) {
      this.stats.replayed++;
      return;
    }
    setLatest(this.#sessions, from, session, SESSIONS_MAX);
    this.#bootIds.set(endpoint, from);
    this.#onBody(from, endpoint, body);
  }

  #onHandshake(endpoint: string, { from, to, counter, body }: Decrypted): void {
    const isForSelf = to === this.#deps.bootId;
    if (body.length < HANDSHAKE_BYTES || (!isForSelf && to !== UNKNOWN_BOOT_ID)) {
      this.stats.malformed++;
      return;
    }
    const proof = body.toString('hex', 0, COOKIE_BYTES);
    const challenge = body.toString('hex', COOKIE_BYTES, HANDSHAKE_BYTES);
    const destination = body.toString('latin1', HANDSHAKE_BYTES);
    const proved = isForSelf ? this.#checkProof(endpoint, from, proof, destination) : [];
    for (const address of proved) this.#trust(address, from, counter);
    const isLate = proved.length === 0 && !proof.endsWith(UNKNOWN_BOOT_ID);
    const waiting = this.#waiting.get(destination || endpoint);
    if (isLate && waiting !== undefined) waiting.lateProofs++;
    // Send the proof before the queued bodies, or the peer would drop them.
    if (challenge !== NO_COOKIE) {
      const challengeFor = isLate || this.#sessions.has(from) ? undefined : from;
      const own = !isForSelf && this.isOwn(destination) ? destination : '';
      this.#sendHandshake(endpoint, from, challenge, challengeFor, own);
    }
    for (const address of proved) this.#sendWaiting(address);
  }

  /** Returns the endpoints at which `proof` shows boot id `from` to be alive. */
  #checkProof(endpoint: string, from: string, proof: string, destination: string): string[] {
    if (proof.endsWith(UNKNOWN_BOOT_ID)) {
      const staleBootId = proof.slice(0, UNKNOWN_BOOT_ID.length);
      for (const [address, bootId] of this.#bootIds) {
        if (bootId === staleBootId && address !== endpoint) this.#bootIds.delete(address);
      }
      return [];
    }
    if (this.#cookies.redeem(proof, from, endpoint)) return [endpoint];
    return this.#cookies.redeem(proof, destination) ? [endpoint, destination] : [];
  }

  #trust(endpoint: string, bootId: string, counter: number): void {
    const session = this.#sessions.get(bootId) ?? new ReplayWindow(counter);
    const evictsOldest = !this.#sessions.has(bootId) && this.#sessions.size === SESSIONS_MAX;
    setLatest(this.#sessions, bootId, session, SESSIONS_MAX);
    this.#bootIds.set(endpoint, bootId);
    if (!evictsOldest) return;
    for (const [address, known] of this.#bootIds) {
      if (!this.#sessions.has(known)) this.#bootIds.delete(address);
    }
  }

  #sendWaiting(endpoint: string): void {
    const waiting = this.#waiting.get(endpoint);
    this.#waiting.delete(endpoint);
    const nowMs = this.#deps.clock.monotonicMs();
    for (const { body, sinceMs } of waiting?.bodies ?? []) {
      if (nowMs - sinceMs < WAIT_MS) this.send(endpoint, body);
    }
  }
}

function nonceOf(counter: number): Buffer {
  const nonce = Buffer.alloc(NONCE_BYTES);
  nonce.writeUIntLE(counter, 0, 6);
  return nonce;
}

/** Decrypts a datagram; undefined if authentication fails. */
function decrypt(datagram: Buffer, key: KeyObject, counter: number): Buffer | undefined {
  const end = datagram.length - AUTH_TAG_BYTES;
  const decipher = createDecipheriv(CIPHER, key, nonceOf(counter), {
    authTagLength: AUTH_TAG_BYTES,
  });
  decipher.setAAD(datagram.subarray(0, ENCRYPTED_HEADER_BYTES));
  decipher.setAuthTag(datagram.subarray(end));
  const body = decipher.update(datagram.subarray(ENCRYPTED_HEADER_BYTES, end));
  try {
    decipher.final();
  } catch {
    return undefined;
  }
  return body;
}
