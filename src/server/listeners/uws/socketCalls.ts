/** The system calls that inspect a socket while it is only a descriptor. They need koffi. */
import { loadNativeFunction } from '../../../base/ffi.js';
import { MAX_HEADER_BYTES } from '../../http/exchange.js';

/** The same on Linux and macOS. `recv` does not wait, because Node accepts non-blocking sockets. */
const MSG_PEEK = 2;
/** The sizes of `sockaddr_in` and `sockaddr_in6`. */
const IPV4_SOCKADDR_BYTES = 16;
const IPV6_SOCKADDR_BYTES = 28;

export interface SocketCalls {
  /**
   * The bytes that have arrived, in Latin-1, which stay in the socket. Undefined if the client has
   * ended the connection without sending any.
   */
  peek(descriptor: number): string | undefined;
  /** The 4 or 16 bytes of the client's IP address. Undefined if the connection has been reset. */
  remoteAddress(descriptor: number): Uint8Array | undefined;
}

export function loadSocketCalls(): SocketCalls | undefined {
  const recv = loadNativeFunction('long recv(int socket, void *bytes, size_t length, int flags)');
  const getpeername = loadNativeFunction('int getpeername(int socket, void *name, void *length)');
  if (recv === undefined || getpeername === undefined) return undefined;
  const buffer = Buffer.alloc(MAX_HEADER_BYTES);
  return {
    peek(descriptor) {
      // An error is reported only once. The next call finds the end of the connection.
      const length = recv(descriptor, buffer, buffer.length, MSG_PEEK);
      return length === 0 ? undefined : buffer.toString('latin1', 0, Math.max(0, length));
    },
    remoteAddress(descriptor) {
      const length = Uint32Array.of(IPV6_SOCKADDR_BYTES);
      if (getpeername(descriptor, buffer, length) !== 0) return undefined;
      const isIpv4 = length[0] === IPV4_SOCKADDR_BYTES;
      return Uint8Array.from(isIpv4 ? buffer.subarray(4, 8) : buffer.subarray(8, 24));
    },
  };
}
