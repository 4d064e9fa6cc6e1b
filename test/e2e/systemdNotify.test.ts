import { existsSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { commandSender } from '../../src/node/serviceNotifier.js';
import { NO_FAULTS } from './support/cluster.js';
import { openNotifySocket } from './support/notifySocket.js';
import { startTemporaryServer } from './support/temporaryServer.js';
import { TestCluster } from './support/testCluster.js';

describe.runIf(existsSync('/usr/bin/systemd-notify'))('systemd notification', () => {
  it('is ready before its cluster forms, and reports each state until it stops', async () => {
    const socket = await openNotifySocket();
    const environment = { NOTIFY_SOCKET: socket.path, WATCHDOG_USEC: '200000' };
    const cluster = await TestCluster.prepare(NO_FAULTS, 2, {
      environment: (name) => (name === 'a' ? environment : {}),
    });
    const first = await cluster.launch(0);
    await socket.waitFor('READY=1');
    await socket.waitFor('WATCHDOG=1');
    const reason = 'STATUS=waiting for the cluster: waiting for the 2 nodes';
    const hasReason = (): boolean => socket.received.some((line) => line.startsWith(reason));
    await expect.poll(hasReason).toBe(true);
    expect((await fetch(`${first.httpUrl}/readyz`)).status).toBe(503);
    await cluster.launch(1);
    await socket.waitFor('STATUS=serving');
    expect(await first.stop()).toEqual({ code: 0, signal: null });
    await socket.waitFor('STATUS=draining');
    const states = socket.received.filter((line) => !/^(WATCHDOG|EXTEND)|recovering/.test(line));
    expect([...new Set(states.map((line) => line.replace(/: .*/, '')))]).toEqual([
      'STATUS=loading',
      'READY=1',
      'STATUS=waiting for the cluster',
      'STATUS=serving',
      'STOPPING=1',
      'STATUS=draining',
    ]);
  });

  it('keeps serving, and warns once, if the socket does not exist', async () => {
    const server = await startTemporaryServer({
      environment: { NOTIFY_SOCKET: '/nonexistent/socket' },
    });
    expect(await server.stop()).toEqual({ code: 0, signal: null });
    expect(server.output().match(/failed to notify systemd/g)).toHaveLength(1);
  });

  it('can send through the systemd-notify command', async () => {
    const socket = await openNotifySocket();
    const { PATH } = process.env;
    await commandSender({ PATH, NOTIFY_SOCKET: socket.path })(['READY=1', 'STATUS=a b']);
    await socket.waitFor('READY=1');
    await socket.waitFor('STATUS=a b');
    const send = commandSender({ PATH, NOTIFY_SOCKET: '/nonexistent/socket' });
    await expect(send(['READY=1'])).rejects.toThrow('systemd-notify');
  });
});
