/**
 * A server without a store: `node noopServer.js PORT`. It counts the messages from uWebSockets.js
 * without parsing them, and at the end of each tick sends that many prebuilt hits in one message
 * per socket, as a node does. Its cost is a lower bound for any server on uWebSockets.js.
 */
import { setV8Flags } from '../../src/cli/v8Flags.js';
import { RESPONSE_HEADER_BYTES, RESPONSE_STATUS_AT, SOCKET_PATH } from '../../src/protocol/wire.js';
import { isBinding, loadBinding, type UwsSocket } from '../../src/server/listeners/uws/binding.js';
import { HIT_BYTES, HIT_WORD } from '../lib/orlopRequests.js';
import { writeValue } from '../lib/workload.js';
import { DEPTH_64 } from '../server/scenarios.js';

/** A socket with its number of pending responses. */
type ClientSocket = UwsSocket & { pending: number };

/** A hit for key 0. It also serves as the HELLO response, where the driver checks only status. */
const hit = Buffer.alloc(HIT_BYTES);
hit.writeUInt32LE(HIT_BYTES);
hit.writeUInt32LE(HIT_WORD, RESPONSE_STATUS_AT);
writeValue(hit, RESPONSE_HEADER_BYTES, 0);
/** `hits[n]` is n concatenated hits. */
const hits = Array.from({ length: DEPTH_64.depth + 1 }, (_, n) => Buffer.alloc(n * HIT_BYTES, hit));
const waiting: ClientSocket[] = [];

function flushResponses(): void {
  for (const socket of waiting) {
    if (socket.pending > 0) socket.send(hits[socket.pending] as Buffer, true);
    socket.pending = 0;
  }
  waiting.length = 0;
}

function count(socket: UwsSocket): void {
  const client = socket as ClientSocket;
  if (client.pending++ === 0 && waiting.push(client) === 1) setImmediate(flushResponses);
}

function reset(socket: UwsSocket): void {
  (socket as ClientSocket).pending = 0;
}

setV8Flags();
const binding = await loadBinding();
if (!isBinding(binding)) throw new Error(binding.reason);
binding
  .App()
  .ws(SOCKET_PATH, { open: reset, message: count, close: reset })
  .listen('127.0.0.1', Number(process.argv[2]), 0, (listening) => {
    if (listening === false) throw new Error('the port is in use');
  });
