/**
 * Authenticated encryption of a peer link with a pre-shared cluster key: the handshake and
 * rekeying. Messages are confidential and bound to their connection.
 *
 *   initiator                                        responder
 *   init: primary key id, nonce a            ────▶   closes if the key is unknown
 *                                            ◀────   reply: nonce b
 *   both derive two keys from the cluster key, a and b; the rest is encrypted
 *   HELLO ...                                ────▶
 *
 * Knowing the key proves cluster membership, so no token is sent. A replayed init gets a fresh
 * nonce b, which makes the rest of the recording undecryptable.
 *
 * When the initiator's primary key changes, the handshake is repeated in band, without losing
 * messages in flight:
 *
 *   init (old keys)                          ────▶
 *                                            ◀────   reply (old keys), then new keys
 *   key switch (old keys), then new keys     ────▶
 *
 * Each direction is ordered, so both sides know which keys apply to each message. A link whose key
 * was removed from the keyring is closed.
 */
import type { Random } from '../../base/random.js';
import { Decryptor, Encryptor } from './cipherState.js';
import {
  encodeInit,
  encodeKeySwitch,
  encodeReply,
  isHandshakeMessage,
  isKeySwitch,
  NONCE_BYTES,
  readInit,
  readReply,
} from './handshakeCodec.js';
import type { LinkKey, LinkKeyring } from './linkKeyring.js';

/** Returned by `receive` for a handshake message, which carries no frame. */
export const NO_FRAME = new Uint8Array();

export interface LinkCipherDeps {
  readonly keys: LinkKeyring;
  readonly random: Random;
  /** Writes a message to the socket unchanged. */
  readonly send: (message: Uint8Array) => void;
}

/** The connecting side of an encrypted link. */
export class InitiatorCipher {
  readonly #deps: LinkCipherDeps;
  readonly #onReady: () => void;
  #pending: { readonly key: LinkKey; readonly nonce: Uint8Array } | undefined;
  #key: LinkKey | undefined;
  #out: Encryptor | undefined;
  #in: Decryptor | undefined;

  /** `onReady` is called once, when the first handshake completes. */
  constructor(deps: LinkCipherDeps, onReady: () => void) {
    this.#deps = deps;
    this.#onReady = onReady;
  }

  /** Starts a handshake with the primary key. */
  startHandshake(): void {
    const { keys, random, send } = this.#deps;
    const [key, nonce] = [keys.primary, random.bytes(NONCE_BYTES)];
    this.#pending = { key, nonce };
    const init = encodeInit({ keyId: key.id, nonce });
    send(this.#out === undefined ? init : this.#out.encrypt(init));
  }

  /** Whether the link's key is still in the keyring. */
  get hasValidKey(): boolean {
    const key = this.#key ?? this.#pending?.key;
    return key !== undefined && this.#deps.keys.find(key.id) !== undefined;
  }

  /** Rekeys if the primary key has changed. A handshake in progress finishes first. */
  rekey(): void {
    if (this.#key === undefined || this.#pending !== undefined) return;
    if (!Buffer.from(this.#key.id).equals(this.#deps.keys.primary.id)) this.startHandshake();
  }

  /** Encrypts a frame. Throws before the handshake completes. */
  encrypt(frame: Uint8Array): Uint8Array {
    if (this.#out === undefined)
      throw new Error('link used before the encryption handshake completed');
    return this.#out.encrypt(frame);
  }

  /** Returns the decrypted frame, `NO_FRAME`, or undefined if the link must be closed. */
  receive(message: Uint8Array): Uint8Array | undefined {
    const bytes = this.#in === undefined ? message : this.#in.decrypt(message);
    if (bytes === undefined || bytes.length === 0) return undefined;
    if (this.#in !== undefined && !isHandshakeMessage(bytes)) return bytes;
    return this.#onReply(bytes) ? NO_FRAME : undefined;
  }

  #onReply(bytes: Uint8Array): boolean {
    const { keys, send } = this.#deps;
    const [pending, nonce] = [this.#pending, readReply(bytes)];
    if (pending === undefined || nonce === undefined) return false;
    const trafficKeys = keys.deriveTrafficKeys(pending.key, pending.nonce, nonce);
    const before = this.#out;
    if (before !== undefined) send(before.encrypt(encodeKeySwitch()));
    this.#out = new Encryptor(trafficKeys.requests);
    this.#in = new Decryptor(trafficKeys.responses);
    this.#key = pending.key;
    this.#pending = undefined;
    if (!this.hasValidKey) return false;
    if (before === undefined) this.#onReady();
    this.rekey();
    return true;
  }
}

/** The accepting side of an encrypted link. */
export class ResponderCipher {
  readonly #deps: LinkCipherDeps;
  #key: LinkKey | undefined;
  #out: Encryptor | undefined;
  #in: Decryptor | undefined;
  /** Takes over decryption after the key switch message. */
  #next: Decryptor | undefined;

  constructor(deps: LinkCipherDeps) {
    this.#deps = deps;
  }

  /** Whether the link's key is still in the keyring. */
  get hasValidKey(): boolean {
    return this.#key !== undefined && this.#deps.keys.find(this.#key.id) !== undefined;
  }

  /** Encrypts responses. Throws before the handshake completes. */
  encrypt(responses: Uint8Array): Uint8Array {
    if (this.#out === undefined)
      throw new Error('connection used before the encryption handshake completed');
    return this.#out.encrypt(responses);
  }

  /** Returns the decrypted frame, `NO_FRAME`, or undefined if the link must be closed. */
  receive(message: Uint8Array): Uint8Array | undefined {
    const bytes = this.#in === undefined ? message : this.#in.decrypt(message);
    if (bytes === undefined || bytes.length === 0) return undefined;
    if (this.#in !== undefined && !isHandshakeMessage(bytes)) return bytes;
    return (isKeySwitch(bytes) ? this.#onKeySwitch() : this.#onInit(bytes)) ? NO_FRAME : undefined;
  }

  #onKeySwitch(): boolean {
    if (this.#next === undefined) return false;
    this.#in = this.#next;
    this.#next = undefined;
    return true;
  }

  #onInit(bytes: Uint8Array): boolean {
    const { keys, random, send } = this.#deps;
    const init = this.#next === undefined ? readInit(bytes) : undefined;
    const key = init && keys.find(init.keyId);
    if (init === undefined || key === undefined) return false;
    const nonce = random.bytes(NONCE_BYTES);
    const trafficKeys = keys.deriveTrafficKeys(key, init.nonce, nonce);
    const reply = encodeReply(nonce);
    send(this.#out === undefined ? reply : this.#out.encrypt(reply));
    this.#out = new Encryptor(trafficKeys.responses);
    if (this.#in === undefined) this.#in = new Decryptor(trafficKeys.requests);
    else this.#next = new Decryptor(trafficKeys.requests);
    this.#key = key;
    return true;
  }
}
