import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer } from 'node:net';

const HOST = '127.0.0.1';

/** Whether somebody could listen on a port of this machine now: TCP for clients, UDP for gossip. */
export async function isFree(port: number, kind: 'tcp' | 'udp'): Promise<boolean> {
  const tried =
    kind === 'tcp' ? createServer().listen(port, HOST) : createSocket('udp4').bind(port, HOST);
  try {
    await once(tried, 'listening');
    return true;
  } catch {
    return false;
  } finally {
    tried.close();
  }
}
