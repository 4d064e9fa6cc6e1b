/**
 * A process with a `node:http` server that does nothing but read each request and send the reply
 * in its argument. It sends its port to its parent, and exits with it.
 */
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';

export interface FixedReply {
  readonly status: number;
  /** Names and values in turn. */
  readonly headers: string[];
  readonly body: string;
}

const { status, headers, body } = JSON.parse(process.argv[2] ?? '') as FixedReply;
const server = createServer((request, response) => {
  const reply = (): void => void response.writeHead(status, headers).end(body);
  if (request.method === 'GET') reply();
  else request.on('end', reply).resume();
});
server.listen(0, '127.0.0.1', () => process.send?.((server.address() as AddressInfo).port));
process.on('disconnect', () => process.exit());
