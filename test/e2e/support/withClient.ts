import { type Client, connect } from '../../../src/client/index.js';
import type { TestServer } from './server.js';

/** Runs `work` with a new client and closes the client afterwards. */
export async function withClient<T>(
  server: TestServer,
  work: (client: Client) => Promise<T>,
): Promise<T> {
  const client = connect(server.url, { timeoutMs: 60_000 });
  try {
    return await work(client);
  } finally {
    await client.close();
  }
}
