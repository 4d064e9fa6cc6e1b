/**
 * AES-256-GCM for one direction of a link, like a CipherState in the Noise protocol. The nonce is
 * the message's sequence number and is not transmitted. A modified, dropped, duplicated or
 * reordered message fails to decrypt, as does everything after it.
 *
 *    0            4                 12          0 ............ n     n + 16
 *   +------------+-----------------+           +--------------+------+
 *   | 0          | sequence u64    |  nonce    | ciphertext   | tag  |
 *   +------------+-----------------+           +--------------+------+
 *
 * Nonces never repeat under a key: keys are per connection, and counting to 2^53 takes 285 years at
 * a million messages per second.
 */
import {
  type CipherGCMTypes,
  createCipheriv,
  createDecipheriv,
  createSecretKey,
  type KeyObject,
} from 'node:crypto';
import { AUTH_TAG_BYTES } from './handshakeCodec.js';

const CIPHER: CipherGCMTypes = 'aes-256-gcm';
const IV_BYTES = 12;
const NUMBER_LOW = 4;
const NUMBER_HIGH = 8;
const TWO_32 = 2 ** 32;
const OPTIONS = { authTagLength: AUTH_TAG_BYTES };

class NonceCounter {
  readonly #iv = Buffer.alloc(IV_BYTES);
  #next = 0;

  /** The next nonce, valid until the following call. */
  next(): Buffer {
    this.#iv.writeUInt32LE(this.#next % TWO_32, NUMBER_LOW);
    this.#iv.writeUInt32LE(Math.floor(this.#next / TWO_32), NUMBER_HIGH);
    this.#next++;
    return this.#iv;
  }
}

/** Encrypts the messages of one direction. */
export class Encryptor {
  readonly #key: KeyObject;
  readonly #counter = new NonceCounter();

  constructor(key: Uint8Array) {
    this.#key = createSecretKey(key);
  }

  /** Encrypts the next message into a new buffer. `frame` may be a view of shared memory. */
  encrypt(frame: Uint8Array): Uint8Array {
    const cipher = createCipheriv(CIPHER, this.#key, this.#counter.next(), OPTIONS);
    const body = cipher.update(frame);
    cipher.final();
    const message = Buffer.allocUnsafe(body.length + AUTH_TAG_BYTES);
    message.set(body);
    message.set(cipher.getAuthTag(), body.length);
    return message;
  }
}

/** Decrypts the messages of one direction. */
export class Decryptor {
  readonly #key: KeyObject;
  readonly #counter = new NonceCounter();
  #broken = false;

  constructor(key: Uint8Array) {
    this.#key = createSecretKey(key);
  }

  /** Decrypts the next message into a new buffer; undefined if authentication fails. */
  decrypt(message: Uint8Array): Uint8Array | undefined {
    const end = message.length - AUTH_TAG_BYTES;
    if (end < 0 || this.#broken) return undefined;
    this.#broken = true;
    const decipher = createDecipheriv(CIPHER, this.#key, this.#counter.next(), OPTIONS);
    decipher.setAuthTag(message.subarray(end));
    const frame = decipher.update(message.subarray(0, end));
    try {
      decipher.final();
    } catch {
      return undefined;
    }
    this.#broken = false;
    return new Uint8Array(frame.buffer, frame.byteOffset, frame.length);
  }
}
