/** The system calls that inspect a socket by its descriptor. They need koffi. */
import { loadNativeFunction } from '../../../base/ffi.js';
import { TcpInfo } from '../../../sockets/tcpInfo.js';
import { MAX_HEADER_BYTES } from '../../http/exchange.js';

/** The same on Linux and macOS. `recv` does not wait, because Node accepts non-blocking sockets. */
const MSG_PEEK = 2;
/** The sizes of `sockaddr_in` and `sockaddr_in6`. */
const IPV4_SOCKADDR_BYTES = 16;
const IPV6_SOCKADDR_BYTES = 28;

/** That of Linux. */
const FIONREAD = 0x541b;

export interface SocketCalls {
  /**
   * The bytes that have arrived, in Latin-1, which stay in the socket. Undefined if the client has
   * ended the connection without sending any.
   */
  peek(descriptor: number): string | undefined;
  /** The 4 or 16 bytes of the client's IP address. Undefined if the connection has been reset. */
  remoteAddress(descriptor: number): Uint8Array | undefined;
  /** The bytes that the process has read from a connection so far. Always 0 except on Linux. */
  readBytes(descriptor: number): number;
}

function loadReadBytes(): SocketCalls['readBytes'] {
  const ioctl = loadNativeFunction('int ioctl(int socket, unsigned long request, void *value)');
  const info = new TcpInfo();
  const word = new Int32Array(1);
  return (descriptor) => {
    // Bytes that arrive between the two calls make the result too low, and never too high.
    if (!info.read(descriptor) || ioctl?.(descriptor, FIONREAD, word) !== 0) return 0;
    return info.receivedBytes - (word[0] as number);
  };
}

export function loadSocketCalls(): SocketCalls | undefined {
  const recv = loadNativeFunction('long recv(int socket, void *bytes, size_t length, int flags)');
  const getpeername = loadNativeFunction('int getpeername(int socket, void *name, void *length)');
  if (recv === undefined || getpeername === undefined) return undefined;
  const buffer = Buffer.alloc(MAX_HEADER_BYTES);
  return {
    readBytes: loadReadBytes(),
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
