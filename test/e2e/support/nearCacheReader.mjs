// A process that reads counters through a near cache, and writes some of its own. It judges nothing:
// it reports to its parent what it saw and when.
import { subscribe } from 'node:diagnostics_channel';
import { setTimeout as sleep } from 'node:timers/promises';

const sockets = new Set();
subscribe('net.client.socket', ({ socket }) => {
  sockets.add(socket);
  socket.on('close', () => sockets.delete(socket));
});

const { clientUrl, urls, keys, ownKeys } = JSON.parse(process.argv[2]);
const { connect } = await import(clientUrl);
const client = connect(urls, { nearCache: { maxItems: 1000 } });
/** Milliseconds on a clock that all processes of the machine share. */
const nowMs = () => Number(process.hrtime.bigint()) / 1e6;

/** By key and value, the start of the last read that the near cache answered with that value. */
let hits = {};
/** Pairs of an acknowledged write and the result of the read after it. */
let ownReads = [];
const pending = new Set();

function read(key) {
  const startMs = nowMs();
  const before = client.nearCache.hits;
  const reading = client.get(key);
  const isHit = client.nearCache.hits > before;
  pending.add(key);
  const record = (value) => {
    if (isHit) hits[key] = { ...hits[key], [value]: startMs };
  };
  // A read may fail while its node is down.
  void reading.then(record, () => {}).finally(() => pending.delete(key));
}

async function writeAndRead() {
  // A write that failed may still be applied after a later one.
  const failed = new Set();
  for (let value = 1; ; value++) {
    const key = ownKeys[value % ownKeys.length];
    try {
      await client.get(key);
      failed.add(value);
      await client.set(key, value, { level: 'quorum', timeoutMs: 500 });
      failed.delete(value);
      const reads = [await client.get(key), await client.get(key)];
      for (const read of reads) if (!failed.has(read)) ownReads.push([value, read]);
    } catch {
      // So may a write.
    }
    await sleep(10);
  }
}

setInterval(() => {
  for (const key of keys) if (!pending.has(key)) read(key);
}, 25);
void writeAndRead();
process.on('message', (command) => {
  if (command === 'disconnect') {
    for (const socket of sockets) socket.destroy();
    return;
  }
  process.send({ hits, ownReads, sockets: sockets.size });
  hits = {};
  ownReads = [];
});
process.on('disconnect', () => process.exit());
