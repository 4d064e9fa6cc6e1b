/**
 * Encryption at rest. A stolen disk or backup reveals only how much was written and when.
 *
 * Each block is one AES-256-GCM message with the block header as associated data. A nonce must
 * never be reused with the same key, so each file has its own key, derived from the node's key by
 * HKDF (RFC 5869) with a random 32-byte salt from the file header, and the nonce is the block
 * number. Files from earlier runs are never appended to, and an encrypted block never changes, even
 * if its write is retried. A block that is moved within a file or between files fails
 * authentication.
 *
 * The file header identifies the key by an id that does not reveal it. To allow key rotation a node
 * may hold several keys: it writes with the first and reads with the one that a file names.
 *
 *   file key   HKDF-SHA256(node key, salt, "orlop log file"), 32 bytes
 *   nonce      block number u32, eight zero bytes
 *   key id     the first 16 bytes of HMAC-SHA256(node key, "orlop data key")
 */
import {
  createCipheriv,
  createDecipheriv,
  createHmac,
  type DecipherGCM,
  hkdfSync,
} from 'node:crypto';
import { InputError } from '../../base/errors.js';
import { freeBuffer } from '../../base/freeBuffer.js';

export const KEY_BYTES = 32;
/** Length of a key id, which identifies a key without revealing it. */
export const KEY_ID_BYTES = 16;
/** Length of the GCM tag that follows a block's records. A multiple of 8, to keep alignment. */
export const TAG_BYTES = 16;

const ALGORITHM = 'aes-256-gcm';
const NONCE_BYTES = 12;
const ID_LABEL = 'orlop data key';
const FILE_LABEL = 'orlop log file';
/** The leading checksum of a block covers the ciphertext, so it is not part of the AAD. */
const CHECKSUM_BYTES = 4;

function nonceOf(number: number): Uint8Array {
  const nonce = new Uint8Array(NONCE_BYTES);
  new DataView(nonce.buffer).setUint32(0, number, true);
  return nonce;
}

function verifyTag(cipher: DecipherGCM): boolean {
  try {
    cipher.final();
    return true;
  } catch {
    return false;
  }
}

/** Encrypts and decrypts the blocks of one file with a key derived from its salt. */
export class FileCipher {
  readonly #key: Uint8Array;

  constructor(secret: Uint8Array, salt: Uint8Array) {
    this.#key = new Uint8Array(hkdfSync('sha256', secret, salt, FILE_LABEL, KEY_BYTES));
  }

  /**
   * Encrypts `bytes[from, to)` in place and writes the tag at `to`. The block header in
   * `bytes[headerAt, from)` must be complete except for its checksum.
   */
  encrypt(bytes: Uint8Array, headerAt: number, from: number, to: number, number: number): void {
    const cipher = createCipheriv(ALGORITHM, this.#key, nonceOf(number));
    cipher.setAAD(bytes.subarray(headerAt + CHECKSUM_BYTES, from));
    const ciphertext = cipher.update(bytes.subarray(from, to));
    bytes.set(ciphertext, from);
    // Node's ciphers allocate a new buffer for each output.
    freeBuffer(ciphertext.buffer);
    cipher.final();
    bytes.set(cipher.getAuthTag(), to);
  }

  /**
   * Decrypts `bytes[from, to)`, which includes the tag, into `into` (in place by default). The
   * plaintext is `TAG_BYTES` shorter. Returns false and writes nothing if authentication fails.
   */
  decrypt(
    bytes: Uint8Array,
    headerAt: number,
    from: number,
    to: number,
    number: number,
    into: Uint8Array = bytes.subarray(from),
  ): boolean {
    const end = to - TAG_BYTES;
    if (end < from) return false;
    const cipher = createDecipheriv(ALGORITHM, this.#key, nonceOf(number));
    cipher.setAAD(bytes.subarray(headerAt + CHECKSUM_BYTES, from));
    cipher.setAuthTag(bytes.subarray(end, to));
    const plaintext = cipher.update(bytes.subarray(from, end));
    const isAuthentic = verifyTag(cipher);
    if (isAuthentic) into.set(plaintext);
    freeBuffer(plaintext.buffer);
    return isAuthentic;
  }
}

interface DataKey {
  readonly id: Uint8Array;
  readonly secret: Uint8Array;
}

function keyIdOf(secret: Uint8Array): Uint8Array {
  return createHmac('sha256', secret).update(ID_LABEL).digest().subarray(0, KEY_ID_BYTES);
}

const NO_KEY_ID = new Uint8Array(KEY_ID_BYTES);
const bytesEqual = (a: Uint8Array, b: Uint8Array): boolean => Buffer.compare(a, b) === 0;
const toHex = (id: Uint8Array): string => Buffer.from(id).toString('hex');

/** The node's keyring. With no keys, files are written and read unencrypted. */
export class DataKeys {
  /** The raw keys, for rebuilding the keyring on another thread. */
  readonly secrets: readonly Uint8Array[];
  readonly #keys: readonly DataKey[];

  /** Each key is `KEY_BYTES` long. The first is the active key, used for new files. */
  constructor(secrets: readonly Uint8Array[]) {
    this.secrets = secrets;
    this.#keys = secrets.map((secret) => ({ id: keyIdOf(secret), secret }));
  }

  /** All zeros if there is no key. */
  get activeKeyId(): Uint8Array {
    return this.#keys[0]?.id ?? NO_KEY_ID;
  }

  /** The active key id in hex, or undefined if there is no key. */
  get activeKeyHex(): string | undefined {
    const [key] = this.#keys;
    return key && toHex(key.id);
  }

  /** Whether a file with this key id needs re-encryption with the active key. */
  isStale(keyId: Uint8Array): boolean {
    return !bytesEqual(keyId, this.activeKeyId);
  }

  /**
   * Guesses the key id in a damaged header: the first known id (or the all-zero id) of which at
   * least half the bytes match. Returns `bytes` if none does.
   */
  closestKeyId(bytes: Uint8Array): Uint8Array {
    const isSimilar = (id: Uint8Array): boolean =>
      2 * id.filter((byte, at) => byte === bytes[at]).length >= KEY_ID_BYTES;
    return [...this.#keys.map(({ id }) => id), NO_KEY_ID].find(isSimilar) ?? bytes;
  }

  /**
   * Returns the cipher for a file, or undefined if it is unencrypted. Throws `InputError` if the
   * key id is unknown.
   */
  cipherOf(keyId: Uint8Array, salt: Uint8Array, path: string): FileCipher | undefined {
    if (bytesEqual(keyId, NO_KEY_ID)) return undefined;
    const key = this.#keys.find(({ id }) => bytesEqual(id, keyId));
    if (key !== undefined) return new FileCipher(key.secret, salt);
    const known = this.#keys.map(({ id }) => toHex(id)).join(', ');
    const given = known === '' ? 'no key was given' : `the keys given are ${known}`;
    throw new InputError(
      `${path} is encrypted with the key ${toHex(keyId)}, and ${given}. Pass the file that ` +
        'contains this key as data-key-file',
    );
  }
}

export const NO_KEYS = new DataKeys([]);
