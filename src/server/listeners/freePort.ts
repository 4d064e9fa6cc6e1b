import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer } from 'node:net';

const HOST = '127.0.0.1';

/** Whether a loopback port can be bound right now: TCP for clients, UDP for gossip. */
export async function isPortFree(port: number, kind: 'tcp' | 'udp'): Promise<boolean> {
  const probe =
    kind === 'tcp' ? createServer().listen(port, HOST) : createSocket('udp4').bind(port, HOST);
  try {
    await once(probe, 'listening');
    return true;
  } catch {
    return false;
  } finally {
    probe.close();
  }
}
