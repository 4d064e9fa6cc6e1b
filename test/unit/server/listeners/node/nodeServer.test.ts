/** Uses real sockets, and a thread that only records what it receives. */
import { once } from 'node:events';
import { expect, onTestFinished, test } from 'vitest';
import { WebSocket } from 'ws';
import { systemTimers } from '../../../../../src/base/timers.js';
import { SOCKET_PATH, SUBPROTOCOL } from '../../../../../src/protocol/wire.js';
import { loadListener } from '../../../../../src/server/listeners/chooseListener.js';
import type { ServerThread } from '../../../../../src/server/serverThread.js';

test('a message that the pipeline keeps with `slice` does not retain the whole read', async () => {
  let receive = (_: Uint8Array): void => {};
  const kept = new Promise<Uint8Array>((resolve) => {
    receive = (bytes) => resolve(bytes.slice());
  });
  const listener = (await loadListener('portable')).forMainThread({
    limits: { maxFrameBytes: 1024, maxBackpressureBytes: 1024 },
    reserve: { addSocket: () => true, removeSocket() {} },
    timers: systemTimers,
    guard: (work: () => void) => work(),
    admit: () => ({ origin: '' }),
    open: () => ({ receive, onClose() {} }),
  } as unknown as ServerThread);
  const port = await listener.listen('127.0.0.1', 0);
  onTestFinished(() => listener.close());
  const client = new WebSocket(`ws://127.0.0.1:${port}${SOCKET_PATH}`, SUBPROTOCOL);
  onTestFinished(() => client.terminate());
  await once(client, 'open');
  client.send(Uint8Array.of(1, 2, 3));
  expect((await kept).buffer.byteLength).toBe(3);
});
