/** Compares several replicas' responses to a batch of peeks, without allocating per response. */
import { u32At } from '../../../protocol/bytes.js';
import type { ResponseReader } from '../../../protocol/responseReader.js';
import { STATUS } from '../../../protocol/status.js';
import { RESPONSE_HEADER_BYTES, RESPONSE_VERSION } from '../../../protocol/wire.js';

/** The states of a key. `DIFFERENT` also stands for an error, and is final. */
const UNKNOWN = 0;
const ITEM = 1;
const TOMBSTONE = 2;
const ABSENT = 3;
const DIFFERENT = 4;
/** Per key: its state, and the low and high half of its version. */
const WORDS = 3;

export class VersionAgreement {
  readonly #words: Uint32Array;

  constructor(keys: number) {
    this.#words = new Uint32Array(WORDS * keys);
  }

  /** Records a response for key number `index`. Returns whether all of them agree so far. */
  record(index: number, { bytes, at, status, flags }: ResponseReader): boolean {
    const hasVersion = (flags & RESPONSE_VERSION) !== 0;
    const state = verdictOn(status, hasVersion);
    const low = hasVersion ? u32At(bytes, at + RESPONSE_HEADER_BYTES) : 0;
    const high = hasVersion ? u32At(bytes, at + RESPONSE_HEADER_BYTES + 4) : 0;
    const words = this.#words;
    const word = WORDS * index;
    if (words[word] === UNKNOWN) {
      words[word] = state;
      words[word + 1] = low;
      words[word + 2] = high;
    } else if (words[word] !== state || words[word + 1] !== low || words[word + 2] !== high) {
      words[word] = DIFFERENT;
    }
    return words[word] !== DIFFERENT;
  }
}

function verdictOn(status: number, hasVersion: boolean): number {
  if (status === STATUS.NOT_FOUND) return hasVersion ? TOMBSTONE : ABSENT;
  return status === STATUS.OK && hasVersion ? ITEM : DIFFERENT;
}
