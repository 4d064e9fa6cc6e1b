import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import { buffer } from 'node:stream/consumers';
import { expect, it } from 'vitest';
import type { ReplyStream } from '../../../../src/server/backup/streams.js';
import { loadBinding } from '../../../../src/server/listeners/uws/binding.js';
import { UwsExchange } from '../../../../src/server/listeners/uws/uwsExchange.js';

// uws-pack 20.0.8 drops a corked write of more than 16 KiB if the socket fills up within the size
// line of its chunk (uNetworking/uWebSockets.js#1249). That damaged backups.
it('streams every byte if the socket fills up within the size line', async ({ skip }) => {
  const binding = await loadBinding();
  if (!('App' in binding)) return skip(binding.reason);
  let write = (_: ReplyStream): void => {};
  const app = binding.App();
  app.any('/*', (response, request) => {
    const host = { guard: (work: () => void) => work(), pendingReplies: new Set<never>() };
    const open = (body: ReplyStream): void => void setImmediate(write, body);
    new UwsExchange(response, request, host).stream({ status: 200, headers: [] }, () => {}, open);
  });
  const port = await new Promise<number>((resolve) => {
    app.listen('127.0.0.1', 0, 0, (socket) =>
      resolve(socket ? binding.us_socket_local_port(socket) : 0),
    );
  });
  /** The client is on this thread, so it reads nothing before all writes have been made. */
  const stream = async (...sizes: number[]): Promise<{ fits: boolean; bytes: number }> => {
    let fits = true;
    write = (body) => {
      for (const size of sizes) fits = body.write(new Uint8Array(size));
      body.end();
    };
    const [response] = await once(get({ host: '127.0.0.1', port, agent: false }), 'response');
    const { length } = await buffer(response as IncomingMessage);
    return { fits, bytes: length };
  };
  try {
    let [capacity, tooMuch] = [0, 2 ** 23];
    while (tooMuch - capacity > 1) {
      const size = (capacity + tooMuch) >> 1;
      if ((await stream(size)).fits) capacity = size;
      else tooMuch = size;
    }
    for (let first = capacity - 8; first <= capacity; first++) {
      expect((await stream(first, 65_536)).bytes).toBe(first + 65_536);
    }
  } finally {
    app.close();
  }
});
