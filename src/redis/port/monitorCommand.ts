/** MONITOR, which polls for live requests as the console does, and pushes them as Redis' lines. */
import { sleep } from '../../base/timers.js';
import { inOrder, POLL_MS, quotedWords, skippedIn } from '../../prompt/liveRequests.js';
import type { LiveRequest } from '../../protocol/http/diagnostics.js';
import { OK, type Reply, status } from '../../protocol/resp/reply.js';
import { readableKeys } from '../../security/clientPrincipal.js';
import { authorize } from './authorization.js';
import type { ConnectionCommand, ConnectionState } from './connectionState.js';
import { errorReplyOf } from './errorReplies.js';

const monitoring = new WeakSet<ConnectionState>();

function poll(client: ConnectionState) {
  const { thread, kind } = client.host;
  const id = `resp ${thread.view.name} ${client.id}`;
  const query = { id, readable: readableKeys(client.principal).prefixes };
  // A cluster client monitors each node itself.
  const scope = kind === 'clusterPort' ? 'node' : 'cluster';
  return thread.handleAdmin('getLiveRequests', { scope, query });
}

function line(timeMs: number, database: number, source: string, words: string): Reply {
  return status(`${(timeMs / 1000).toFixed(6)} [${database} ${source}] ${words}`);
}

function lineOf(request: LiveRequest): Reply {
  const { time_ms, database = 0, client, protocol } = request;
  // Clients expect `address:port`, and only the Redis port's labels have a port.
  const source = `${client.split(' ').at(-1)}${protocol === 'resp' ? '' : ':0'}`;
  return line(time_ms, database, source, quotedWords(request));
}

/** Rejects if the client loses its permission. */
async function follow(client: ConnectionState): Promise<void> {
  let hasEnded = false;
  monitoring.add(client);
  client.onReset(() => {
    hasEnded = true;
    monitoring.delete(client);
  });
  for (;;) {
    await sleep(client.host.thread.timers, POLL_MS);
    if (hasEnded) return;
    const page = await poll(client);
    if (hasEnded) return;
    authorize(client, MONITOR_COMMAND, []);
    for (const request of inOrder(page)) client.push(lineOf(request));
    const skipped = skippedIn(page);
    if (skipped > 0) client.push(line(page.now_ms, 0, 'orlop:0', `"skipped" "${skipped}"`));
  }
}

export const MONITOR_COMMAND: ConnectionCommand = {
  name: 'monitor',
  arity: 1,
  group: 'server',
  category: 'monitor',
  countsAs: ['requests'],
  inTransaction: 'refused',
  summary: 'Streams the requests of all protocols as they arrive, or a sample at high rates.',
  async run(client: ConnectionState) {
    if (monitoring.has(client)) return OK;
    // Whatever is sent after the reply must be seen.
    await poll(client);
    follow(client).catch((thrown) => {
      client.host.thread.guard(() => client.push(errorReplyOf(thrown)));
      client.close();
    });
    return OK;
  },
};
