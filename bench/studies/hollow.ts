/**
 * A server without a store: `node hollow.js PORT`. It counts the messages that uWebSockets.js hands
 * it, without a look inside, and sends as many ready-made hits when the turn ends, in one message
 * for each socket as a node does. What it costs, every server on uWebSockets.js costs.
 */
import { setEngineFlags } from '../../src/cli/engineFlags.js';
import { RESPONSE_HEADER_BYTES, RESPONSE_STATUS_AT, SOCKET_PATH } from '../../src/protocol/wire.js';
import {
  isBinding,
  loadBinding,
  type NativeSocket,
} from '../../src/server/listeners/uws/binding.js';
import { HIT_BYTES, HIT_WORD } from '../lib/orlopRequests.js';
import { writeValue } from '../lib/workload.js';
import { DEPTH_64 } from '../server/scenarios.js';

/** A socket, and how many answers it is owed. */
type Asker = NativeSocket & { owed: number };

/** The answer to a GET of the key 0. Its status is all that the driver wants for a hello, too. */
const hit = Buffer.alloc(HIT_BYTES);
hit.writeUInt32LE(HIT_BYTES);
hit.writeUInt32LE(HIT_WORD, RESPONSE_STATUS_AT);
writeValue(hit, RESPONSE_HEADER_BYTES, 0);
/** So many of them as the index says. */
const hits = Array.from({ length: DEPTH_64.depth + 1 }, (_, n) => Buffer.alloc(n * HIT_BYTES, hit));
const waiting: Asker[] = [];

function response(): void {
  for (const socket of waiting) {
    if (socket.owed > 0) socket.send(hits[socket.owed] as Buffer, true);
    socket.owed = 0;
  }
  waiting.length = 0;
}

function count(socket: NativeSocket): void {
  const asker = socket as Asker;
  if (asker.owed++ === 0 && waiting.push(asker) === 1) setImmediate(response);
}

function forget(socket: NativeSocket): void {
  (socket as Asker).owed = 0;
}

setEngineFlags();
const binding = await loadBinding();
if (!isBinding(binding)) throw new Error(binding.reason);
binding
  .App()
  .ws(SOCKET_PATH, { open: forget, message: count, close: forget })
  .listen('127.0.0.1', Number(process.argv[2]), 0, (listening) => {
    if (listening === false) throw new Error('the port is taken');
  });
