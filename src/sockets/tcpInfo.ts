/** The kernel's counters of a TCP connection. They need Linux and koffi, and are 0 otherwise. */
import { loadNativeFunction, type NativeFunction } from '../base/ffi.js';

const IPPROTO_TCP = 6;
const TCP_INFO = 11;
/** Offsets in `tcp_info`, in words of 32 bits. */
const BYTES_RECEIVED = 32;
const NOTSENT_BYTES = 36;
const BYTES_SENT = 50;
const BYTES_RETRANS = 52;

function loadGetsockopt(): NativeFunction | undefined {
  if (process.platform !== 'linux') return undefined;
  return loadNativeFunction(
    'int getsockopt(int socket, int level, int name, void *value, void *length)',
  );
}

export class TcpInfo {
  readonly #getsockopt = loadGetsockopt();
  readonly #words = new Uint32Array(BYTES_RETRANS + 2);
  readonly #length = new Int32Array(1);

  /** Takes the counters of a socket. Returns false if that is not possible. */
  read(descriptor: number): boolean {
    const words = this.#words;
    this.#length[0] = words.byteLength;
    if (this.#getsockopt?.(descriptor, IPPROTO_TCP, TCP_INFO, words, this.#length) === 0)
      return true;
    words.fill(0);
    return false;
  }

  #long(word: number): number {
    return (this.#words[word] as number) + (this.#words[word + 1] as number) * 2 ** 32;
  }

  get receivedBytes(): number {
    return this.#long(BYTES_RECEIVED);
  }

  /** The bytes that have been put on the network, each counted once. */
  get transmittedBytes(): number {
    return this.#long(BYTES_SENT) - this.#long(BYTES_RETRANS);
  }

  /** The bytes that the kernel has taken, and has yet to transmit. */
  get waitingBytes(): number {
    return this.#words[NOTSENT_BYTES] as number;
  }
}
