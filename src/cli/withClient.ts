/** Runs a command with a connected client, and persists its read-your-writes token. */
import { readFileSync, writeFileSync } from 'node:fs';
import { codeOf, InputError, messageOf } from '../base/errors.js';
import { withResolvers } from '../base/promises.js';
import { systemTimers } from '../base/timers.js';
import { parseAddress } from '../client/connection/address.js';
import type { ClientEvent } from '../client/events.js';
import { type Client, connect } from '../client/index.js';
import { DisconnectedError } from '../protocol/errors.js';
import { type ClientShell, type ConnectionOptions, resolveConnection } from './connectionFlags.js';
import { withScheme } from './nodeAddress.js';

/**
 * Calls `fail` once no node is reachable. The client would keep reconnecting, but a CLI user wants
 * an immediate error. In a cluster, losing one node affects only the requests sent to it. A node
 * that is only slow gets `timeoutMs`.
 */
function failFastListener(
  { urls, timeoutMs }: ConnectionOptions,
  fail: (error: Error) => void,
): (event: ClientEvent) => void {
  // An address may contain a token.
  const nodes = new Set(urls.map((url) => parseAddress(withScheme(url)).url));
  const giveUp = (): void =>
    fail(new DisconnectedError(`${[...nodes].join(', ')} did not respond within ${timeoutMs} ms`));
  const deadline = systemTimers.after(timeoutMs, giveUp).unref();
  /** One address may refuse several times while the attempt at another goes on. */
  const refused = new Set<string>();
  let hasConnected = false;
  let isCluster = false;
  return (event) => {
    if (event.type === 'topology') isCluster = true;
    else if (event.type === 'failed') fail(event.error);
    else if (event.type === 'connected') {
      hasConnected = true;
      deadline.cancel();
    } else if (event.type === 'disconnected' && !isCluster) {
      const { url, error } = event;
      const hasTimedOut = error instanceof DisconnectedError && error.closeCode === undefined;
      if (hasTimedOut) refused.delete(url);
      else refused.add(url);
      if (hasConnected || refused.size >= nodes.size) fail(error);
    }
  };
}

/** Reads the read-your-writes token; empty if the file does not exist. Throws `InputError`. */
function readSessionFile(file: string): string {
  try {
    return readFileSync(file, 'utf8').trim();
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return '';
    throw new InputError(`cannot read the session file ${file}: ${messageOf(error)}`);
  }
}

/**
 * Runs `work` with a client for the node or cluster in the flags.
 * The command fails as soon as no node is reachable, unless `work` has called `keepReconnecting`.
 */
export async function withClient(
  shell: ClientShell,
  work: (client: Client, keepReconnecting: () => void) => Promise<void>,
): Promise<void> {
  const { flags } = shell;
  const options = resolveConnection(shell);
  const { urls, token, tls, timeoutMs } = options;
  const { promise: failed, reject } = withResolvers<never>();
  let fail = reject;
  failed.catch(() => undefined);
  const keepReconnecting = (): void => {
    fail = () => undefined;
  };
  const client = connect(urls.map(withScheme), {
    token,
    tls,
    timeoutMs,
    connectTimeoutMs: timeoutMs,
    database: flags.database,
    level: flags.level,
    session: flags.session !== undefined && (readSessionFile(flags.session) || true),
    name: 'orlop-cli',
    onEvent: failFastListener(options, (error) => fail(error)),
  });
  try {
    await Promise.race([failed, work(client, keepReconnecting)]);
  } finally {
    const written = client.session?.token;
    if (flags.session !== undefined && written !== undefined) writeFileSync(flags.session, written);
    await client.close({ drainMs: 1 });
  }
}
