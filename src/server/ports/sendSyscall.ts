import { loadNativeFunction } from '../../base/ffi.js';
import type { Send } from '../../sockets/directSocket.js';

const send = loadNativeFunction('long send(int socket, const void *at, size_t length, int flags)');

/**
 * send(2), which skips the file layers of Node and of the kernel; undefined without koffi. After an
 * error it returns 0, which leaves the bytes to the socket's stream. Node ignores SIGPIPE.
 */
export const sendSyscall: Send | undefined =
  send &&
  ((socket, bytes, length) => Math.max(send(socket, bytes, Math.min(length, bytes.length), 0), 0));
