/** The commands on all keys of a database. */

import type { ScanRequest, ScanResult } from '../../../admin/resp/messages.js';
import { CLEAR_ALL, clearTarget, storedKey } from '../../../base/databases.js';
import { systemRandom } from '../../../base/random.js';
import { sleep } from '../../../base/timers.js';
import type { WorkBudget } from '../../../base/workBudget.js';
import { viewOf } from '../../../protocol/bytes.js';
import { StatusError } from '../../../protocol/errors.js';
import { OK, type Reply, ReplyError, SYNTAX_ERROR } from '../../../protocol/resp/reply.js';
import { STATUS } from '../../../protocol/status.js';
import { OP_CLEAR } from '../../../protocol/wire.js';
import { argument, keyword, parseInteger } from '../../../redis/engine/arguments.js';
import { matchesGlob } from '../../../redis/engine/glob.js';
import {
  literalPrefixOf,
  MAX_SCAN_COUNT,
  parseScan,
  type ScanFilter,
} from '../../../redis/engine/keyScan.js';
import type { Arguments } from '../../../redis/engine/redisCommand.js';
import { readableKeys } from '../../../security/clientPrincipal.js';
import { membersOf } from '../../../topology/topology.js';
import { inTurn } from '../inTurn.js';
import type { RespClient, RespHost, ServerCommand } from '../serverCommand.js';
import { SlotRouting } from './slotRouting.js';

const MAX_KEYS = 100_000;
const MAX_KEYS_BYTES = 16 * 2 ** 20;
/** KEYS and DBSIZE give up if the cluster changes this often while they run. */
const MAX_RESTARTS = 3;
const CLUSTER_CHANGING = 'TRYAGAIN the cluster is changing';
const WAIT_POLL_MS = 50;
/** The size of the pages from which RANDOMKEY picks. */
const SAMPLE_KEYS = 32;

type Filter = ScanFilter & Pick<ScanRequest, 'isCount'>;

interface Page extends Omit<ScanResult, 'keys'> {
  readonly keys: Buffer[];
}

/**
 * On the cluster port, a node lists only its own share, because its clients visit every master.
 * The first master adds the members without a Redis port, which those clients do not know.
 */
function membersFor(client: RespClient): string[] | undefined {
  if (client.redirect === undefined || !client.host.hasPeers) return undefined;
  const { self, masters } = SlotRouting.of(client).mapFor(client);
  if (masters.find(({ isAlive }) => isAlive) !== self) return [self.name];
  const ids = membersOf(client.host.thread.view.topology).map(({ id }) => id);
  return ids.filter((id) => id === self.name || !masters.some(({ name }) => name === id));
}

/** A page has a limited size, but matching it against a pattern is charged to `budget`. */
async function scanPage(
  client: RespClient,
  cursor: number,
  filter: Filter,
  budget?: WorkBudget,
): Promise<Page> {
  const { pattern, ...rest } = filter;
  const { database } = client;
  const prefix = literalPrefixOf(pattern);
  const scope = readableKeys(client.principal);
  // The cursor would reveal whether any key has the prefix.
  if (!scope.hasKeysUnder(storedKey(database, Buffer.from(prefix))))
    return { keys: [], count: 0, cursor: 0, isRestarted: false };
  const request = { ...rest, cursor, database, prefix, members: membersFor(client) };
  const page = await client.host.thread.handleAdmin('respScan', request);
  const readable = page.keys
    .map((key) => Buffer.from(key, 'base64'))
    .filter((key) => scope.includesName(database, viewOf(key), 0, key.length));
  const keys =
    pattern === undefined
      ? readable
      : await inTurn(
          client,
          'scan',
          () => readable.filter((key) => matchesGlob(pattern, key)),
          budget,
        );
  return { ...page, keys, count: filter.isCount ? page.count : keys.length };
}

async function* allPages(client: RespClient, filter: Filter): AsyncGenerator<Page> {
  let [cursor, restarts] = [0, 0];
  const budget = client.host.thread.pipeline.budgetFor(client.principal);
  do {
    const page = await scanPage(client, cursor, filter, budget);
    if (page.isRestarted && ++restarts > MAX_RESTARTS) throw new ReplyError(CLUSTER_CHANGING);
    yield page;
    cursor = page.cursor;
  } while (cursor !== 0 && !client.isClosed);
}

async function scan(client: RespClient, args: Arguments): Promise<Reply> {
  const { cursor, keys } = await scanPage(client, ...parseScan(args));
  return [String(cursor), keys];
}

async function keys(client: RespClient, args: Arguments): Promise<Reply> {
  // A key that is written during the scan may be listed twice.
  const found = new Map<string, Buffer>();
  let bytes = 0;
  for await (const page of allPages(client, {
    limit: MAX_SCAN_COUNT,
    pattern: argument(args, 1),
  })) {
    if (page.isRestarted) bytes = 0;
    for (const key of page.keys) {
      found.set(key.toString('latin1'), key);
      bytes += key.length;
    }
    if (found.size > MAX_KEYS || bytes > MAX_KEYS_BYTES) {
      const limits = `${MAX_KEYS} keys or ${MAX_KEYS_BYTES / 2 ** 20} MiB`;
      throw new ReplyError(`ERR the reply of KEYS would exceed ${limits}; use SCAN`);
    }
  }
  return [...found.values()];
}

/** Where the next RANDOMKEY of each thread continues. */
const SAMPLE_CURSORS = new WeakMap<RespHost, number>();

/** Picks from the next page of an endless scan, which is in the order of the keys' hashes. */
async function randomKey(client: RespClient): Promise<Reply> {
  let cursor = SAMPLE_CURSORS.get(client.host) ?? 0;
  // The first pass may start in the middle, so only the second shows that there are no keys.
  for (let passes = cursor === 0 ? 1 : 2, restarts = 0; passes > 0 && !client.isClosed; ) {
    const page = await scanPage(client, cursor, { limit: SAMPLE_KEYS });
    if (page.isRestarted && ++restarts > MAX_RESTARTS) throw new ReplyError(CLUSTER_CHANGING);
    cursor = page.cursor;
    SAMPLE_CURSORS.set(client.host, cursor);
    if (page.keys.length > 0) return page.keys[systemRandom.below(page.keys.length)] as Buffer;
    if (cursor === 0) passes--;
  }
  return null;
}

async function countKeys(client: RespClient): Promise<Reply> {
  const filter = {
    limit: MAX_SCAN_COUNT,
    isCount: readableKeys(client.principal).hasDatabase(client.database),
  };
  let count = 0;
  for await (const page of allPages(client, filter))
    count = page.count + (page.isRestarted ? 0 : count);
  return count;
}

async function flush(client: RespClient, args: Arguments, target: number): Promise<Reply> {
  const hasValidMode = args.length === 2 && ['SYNC', 'ASYNC'].includes(keyword(args[1]));
  if (args.length > 1 && !hasValidMode) throw new ReplyError(SYNTAX_ERROR);
  const { status } = await client.request({ opcode: OP_CLEAR, encoding: target });
  if (status !== STATUS.OK) throw new StatusError(status);
  return OK;
}

/** When each connection's latest WAIT began, on the monotonic clock. */
const LAST_WAIT_MS = new WeakMap<RespClient, number>();

/**
 * Covers the writes since the connection's previous WAIT. If a node has started or stopped since
 * then, the others cannot tell which writes it lost, so none count as acknowledged.
 */
async function wait(client: RespClient, args: Arguments): Promise<Reply> {
  const wanted = parseInteger(argument(args, 1));
  const timeoutMs = parseInteger(
    argument(args, 2),
    'ERR timeout is not an integer or out of range',
  );
  if (timeoutMs < 0) throw new ReplyError('ERR timeout is negative');
  const { thread } = client.host;
  const { clock, timers } = thread;
  const sinceMs = LAST_WAIT_MS.get(client) ?? client.openedMs;
  LAST_WAIT_MS.set(client, clock.monotonicMs());
  const deadlineMs = clock.monotonicMs() + (timeoutMs || Number.POSITIVE_INFINITY);
  const isWaiting = (): boolean =>
    clock.monotonicMs() < deadlineMs && !client.isClosed && !thread.isDraining;
  let replicas = 0;
  while (isWaiting()) {
    let hasResponse = false;
    const asked = client.host.thread.handleAdmin('respAcks', null).finally(() => {
      hasResponse = true;
    });
    while (!hasResponse && isWaiting()) await Promise.race([asked, sleep(timers, WAIT_POLL_MS)]);
    if (!hasResponse) break;
    const acks = await asked;
    if (acks.stableMs < clock.monotonicMs() - sinceMs) return 0;
    replicas = Math.max(replicas, acks.replicas);
    if (replicas >= wanted) break;
    await sleep(timers, Math.min(WAIT_POLL_MS, deadlineMs - clock.monotonicMs()));
  }
  return replicas;
}

const FLUSH = {
  arity: -1,
  group: 'server',
  countsAs: ['clear'],
  isAuthorizedByPipeline: true,
} as const;

export const DATABASE_COMMANDS: readonly ServerCommand[] = [
  {
    name: 'scan',
    arity: -2,
    group: 'generic',
    category: 'read',
    countsAs: ['scan'],
    summary: 'Lists keys page by page, with `MATCH`, `COUNT` and `TYPE`.',
    run: scan,
  },
  {
    name: 'keys',
    arity: 2,
    group: 'generic',
    category: 'read',
    countsAs: ['scan'],
    summary: 'Lists the keys that match a pattern, up to 100 000.',
    run: keys,
  },
  {
    name: 'randomkey',
    arity: 1,
    group: 'generic',
    category: 'read',
    countsAs: ['scan'],
    summary: 'Returns a random key.',
    run: randomKey,
  },
  {
    name: 'dbsize',
    arity: 1,
    group: 'server',
    category: 'read',
    countsAs: ['scan'],
    summary: 'Counts the keys by scanning them.',
    run: countKeys,
  },
  {
    ...FLUSH,
    name: 'flushall',
    category: 'admin',
    summary: 'Removes the keys of all databases in the cluster.',
    run: (client, args) => flush(client, args, CLEAR_ALL),
  },
  {
    ...FLUSH,
    name: 'flushdb',
    category: 'write',
    writesDatabase: true,
    summary: 'Removes the keys of the selected database in the cluster.',
    run: (client, args) => flush(client, args, clearTarget(client.database)),
  },
  {
    name: 'wait',
    arity: 3,
    group: 'generic',
    category: 'write',
    countsAs: [],
    inTransaction: 'refused',
    summary: 'Waits until replicas have the earlier writes of the connection.',
    run: wait,
  },
];
