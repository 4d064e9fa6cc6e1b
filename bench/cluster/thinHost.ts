/**
 * A yardstick for `host.ts`: the real core behind the least code that logs and replicates a write
 * before it answers. It checks no role, lease or topology, counts nothing and repairs nothing. Its
 * replicas run the clients' frames again.
 *
 * Usage: thinHost.js DIRECTORY PORT STREAM_PORT [REPLICA_STREAM_PORT...]
 */
import { fdatasync, openSync, writeSync } from 'node:fs';
import { connect, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { ignore } from '../../src/base/ignore.js';
import { checksum } from '../../src/persistence/format/checksum.js';
import {
  OP_HELLO,
  OP_SET,
  REQUEST_OPCODE_AT,
  RESPONSE_HEADER_BYTES,
} from '../../src/protocol/wire.js';
import { loadBinding } from '../../src/server/listeners/uws/binding.js';
import { DONE } from '../../src/store/lane.js';
import { Store } from '../../src/store/store.js';
import { NODE_MEMORY_MB } from '../lib/deployment/deployment.js';

/** The parts of uWebSockets.js that only this server uses. */
interface Client {
  slot: number;
  send(bytes: Uint8Array, isBinary: true): void;
}
interface App {
  ws(pattern: string, behavior: object): App;
  listen(host: string, port: number, done: () => void): App;
}

const HOST = '127.0.0.1';
const MIB = 1024 * 1024;
const LENGTH_BYTES = 4;
/** No client has this slot, so the responses to replicated frames go nowhere. */
const STREAM_SLOT = 1 << 15;

const [directory = '', port, streamPort, ...replicaPorts] = process.argv.slice(2);
const store = Store.create({ memoryBytes: NODE_MEMORY_MB * MIB, lanes: 1 });
const lane = store.openLane(0);
const permissions = store.constant('PERMISSIONS_CLIENT');
const log = openSync(join(directory, 'log'), 'w');
const replicas = replicaPorts.map((it) => connect({ host: HOST, port: Number(it), noDelay: true }));
const clients: (Client | undefined)[] = [];
/** The frames of this turn that write, each behind its length. */
const writes = Buffer.alloc(8 * MIB);
let writesEnd = 0;
let isDue = false;

function submit(slot: number, frame: Uint8Array): void {
  if (!lane.push(slot, permissions, Date.now(), frame)) throw new Error('the inbox is full');
  if (frame[REQUEST_OPCODE_AT] !== OP_SET) return;
  writes.writeUInt32LE(frame.length, writesEnd);
  writes.set(frame, writesEnd + LENGTH_BYTES);
  writesEnd += LENGTH_BYTES + frame.length;
}

function handOver(): void {
  const bytes = writes.subarray(0, writesEnd);
  writesEnd = 0;
  checksum(bytes);
  writeSync(log, bytes);
  for (const replica of replicas) replica.write(Buffer.from(bytes));
}

function runTurn(): void {
  isDue = false;
  for (let isDone = false; !isDone; ) {
    isDone = lane.execute(Date.now()) === DONE;
    if (writesEnd > 0) handOver();
    while (lane.next()) {
      const { memory, messageConnection, messageAt, messageLength } = lane;
      const end = messageAt + messageLength;
      clients[messageConnection]?.send(Buffer.from(memory.subarray(messageAt, end)), true);
    }
  }
}

function readStream(socket: Socket): void {
  let rest: Buffer = Buffer.alloc(0);
  socket.on('error', ignore).on('data', (data) => {
    rest = rest.length > 0 ? Buffer.concat([rest, data]) : data;
    while (rest.length >= LENGTH_BYTES && rest.length >= LENGTH_BYTES + rest.readUInt32LE(0)) {
      const end = LENGTH_BYTES + rest.readUInt32LE(0);
      submit(STREAM_SLOT, rest.subarray(LENGTH_BYTES, end));
      rest = rest.subarray(end);
    }
    runTurn();
  });
}

const binding = await loadBinding();
if ('reason' in binding) throw new Error(binding.reason);
setInterval(() => fdatasync(log, ignore), 1000);
(binding.App() as unknown as App)
  .ws('/*', {
    maxPayloadLength: 16 * MIB,
    open(client: Client) {
      client.slot = clients.push(client) - 1;
    },
    close({ slot }: Client) {
      clients[slot] = undefined;
    },
    message(client: Client, frame: ArrayBuffer) {
      const bytes = new Uint8Array(frame);
      // A header of zeros has the status OK.
      if (bytes[REQUEST_OPCODE_AT] === OP_HELLO)
        client.send(Buffer.alloc(RESPONSE_HEADER_BYTES), true);
      else submit(client.slot, bytes);
      if (!isDue) setImmediate(runTurn);
      isDue = true;
    },
  })
  .listen(HOST, Number(port), () => createServer(readStream).listen(Number(streamPort), HOST));
