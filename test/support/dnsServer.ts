/** A real DNS server on loopback, for `--join-dns`. */
import { createSocket, type Socket } from 'node:dgram';
import { onTestFinished } from 'vitest';

/** Builds the response to a DNS A query: header, question and address records. */
function responseTo(query: Buffer, hosts: readonly string[]): Buffer {
  let end = 12;
  while (query[end] !== 0) end += (query[end] ?? 0) + 1;
  const question = query.subarray(12, end + 5);
  const isA = question.readUInt16BE(question.length - 4) === 1;
  const records = isA ? hosts : [];
  const header = Buffer.from(query.subarray(0, 12));
  header.writeUInt16BE(0x8180, 2);
  header.writeUInt16BE(1, 4);
  header.writeUInt16BE(records.length, 6);
  header.writeUInt32BE(0, 8);
  const responses = records.map((host) => {
    const record = Buffer.from([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4, 0, 0, 0, 0]);
    host.split('.').forEach((byte, at) => {
      record[12 + at] = Number(byte);
    });
    return record;
  });
  return Buffer.concat([header, question, ...responses]);
}

/** A DNS server that responds to every A query with `hosts.now`, until the test finishes. */
export async function dnsServer(hosts: { now: readonly string[] }) {
  const socket: Socket = createSocket('udp4');
  let queries = 0;
  socket.on('message', (query, from) => {
    queries++;
    socket.send(responseTo(query, hosts.now), from.port, from.address);
  });
  await new Promise<void>((resolve) => socket.bind(0, '127.0.0.1', resolve));
  onTestFinished(() => void socket.close());
  return { server: `127.0.0.1:${socket.address().port}`, asked: () => queries };
}
