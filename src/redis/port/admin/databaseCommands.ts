/** The commands on all keys of a database. */

import {
  EMPTY_PAGE,
  NumericScan,
  type ScanPage,
  type ScanRequest,
} from '../../../admin/redis/numericScan.js';
import { CLEAR_ALL, clearTarget, storedKey } from '../../../base/databases.js';
import { systemRandom } from '../../../base/random.js';
import type { WorkBudget } from '../../../base/workBudget.js';
import { InlineBudget, NEEDS_TURN } from '../../../pipeline/budgetedTask.js';
import { viewOf } from '../../../protocol/bytes.js';
import { StatusError } from '../../../protocol/errors.js';
import { literalPrefixOf, matchesGlob } from '../../../protocol/resp/glob.js';
import { OK, type Reply, ReplyError, SYNTAX_ERROR } from '../../../protocol/resp/reply.js';
import { STATUS } from '../../../protocol/status.js';
import { DEFAULT_SCAN_LIMIT, OP_CLEAR } from '../../../protocol/wire.js';
import { readableKeys, userOf } from '../../../security/clientPrincipal.js';
import { membersOf } from '../../../topology/topology.js';
import { argument, keyword } from '../../engine/arguments.js';
import { MAX_SCAN_COUNT, parseScan, type ScanFilter } from '../../engine/keyScan.js';
import type { Arguments } from '../../engine/redisCommand.js';
import { rowsOf } from '../commandRows.js';
import type { ConnectionCommand, ConnectionState } from '../connectionState.js';
import { inTurn } from '../inTurn.js';
import type { RespClient, RespHost } from '../serverCommand.js';
import { ANY_SLOT } from '../writeSet.js';
import { SlotRouting } from './slotRouting.js';
import { wait } from './wait.js';

const MAX_KEYS = 100_000;
const MAX_KEYS_BYTES = 16 * 2 ** 20;
/** KEYS and DBSIZE give up if the cluster changes this often while they run. */
const MAX_RESTARTS = 3;
const CLUSTER_CHANGING = 'TRYAGAIN the cluster is changing';
/** The size of the pages from which RANDOMKEY picks. */
const SAMPLE_KEYS = 32;
/** The time that a thread spends on pages outside fair turns, before the next one needs a turn. */
const MAX_INLINE_MS = 1;

type Filter = ScanFilter & Pick<ScanRequest, 'isCount'>;

interface ThreadScans {
  readonly scan: NumericScan;
  /** The time of the pages since the last one that had a turn. */
  inlineMs: number;
  /** Where the next RANDOMKEY continues. */
  sampleCursor: number;
}

const THREAD_SCANS = new WeakMap<RespHost, ThreadScans>();

function scansOf({ host }: RespClient): ThreadScans {
  if (!THREAD_SCANS.has(host))
    THREAD_SCANS.set(host, { scan: new NumericScan(host.thread), inlineMs: 0, sampleCursor: 0 });
  return THREAD_SCANS.get(host) as ThreadScans;
}

/**
 * On the cluster port, a node lists only its own share, because its clients visit every master.
 * The first master adds the members without a cluster port, which those clients do not know.
 */
function membersFor(client: RespClient): string[] | undefined {
  if (client.redirect === undefined || !client.host.hasPeers) return undefined;
  const { self, masters } = SlotRouting.of(client).mapFor(client);
  if (masters.find(({ isAlive }) => isAlive) !== self) return [self.name];
  const ids = membersOf(client.host.thread.view.topology).map(({ id }) => id);
  return ids.filter((id) => id === self.name || !masters.some(({ name }) => name === id));
}

/** Keeps the keys that the client may read and that match. Matching charges the running budget. */
function select(client: RespClient, page: ScanPage, pattern: Buffer | undefined): ScanPage {
  const scope = readableKeys(client.principal);
  const { database } = client;
  if (pattern === undefined && scope.hasDatabase(database)) return page;
  const { buffer, byteOffset } = page.bytes;
  const view = viewOf(page.bytes);
  const bounds = [] as number[];
  for (let n = 0; n < page.bounds.length; n += 2) {
    const at = page.bounds[n] as number;
    const end = page.bounds[n + 1] as number;
    if (!scope.includesName(database, view, at, end)) continue;
    if (!pattern || matchesGlob(pattern, new Uint8Array(buffer, byteOffset + at, end - at)))
      bounds.push(at, end);
  }
  return { ...page, bounds };
}

/**
 * Most pages are too cheap to wait for a fair turn. But the connections of a thread share the time
 * outside turns, so neither many of them nor a pipeline can keep it from others. A page has a
 * limited size, and only matching it is charged to `budget`, which needs a turn.
 */
function scanPage(
  client: RespClient,
  cursor: number,
  { pattern, limit, types, isCount = false }: Filter,
  budget?: WorkBudget,
): ScanPage | Promise<ScanPage> {
  const { database, principal } = client;
  const prefix = literalPrefixOf(pattern);
  const scope = readableKeys(principal);
  const readable = scope.hasDatabase(database) ? undefined : scope.prefixes;
  // The cursor would reveal whether any key has the prefix.
  if (readable && !scope.hasKeysUnder(storedKey(database, Buffer.from(prefix)))) return EMPTY_PAGE;
  const members = membersFor(client);
  const user = userOf(principal);
  const request = { cursor, limit, types, isCount, database, prefix, readable, members, user };
  const scans = scansOf(client);
  const readLocally = (): ScanPage | undefined => {
    const page = scans.scan.localPage(request);
    return page && select(client, page, pattern);
  };
  const fetch = async (): Promise<ScanPage> => {
    const page = await scans.scan.page(request);
    return inTurn(client, 'scan', () => select(client, page, pattern), budget);
  };
  if (budget === undefined && scans.inlineMs < MAX_INLINE_MS) {
    const { clock } = client.host.thread;
    const startMs = clock.monotonicMs();
    const page = new InlineBudget().attempt(readLocally);
    scans.inlineMs += clock.monotonicMs() - startMs;
    if (page !== NEEDS_TURN) return page ?? fetch();
  }
  const turn = (): ScanPage | undefined => {
    scans.inlineMs = 0;
    return readLocally();
  };
  return inTurn(client, 'scan', turn, budget).then((page) => page ?? fetch());
}

const nameAt = ({ bytes, bounds }: ScanPage, n: number): Buffer =>
  bytes.subarray(bounds[2 * n], bounds[2 * n + 1]);

async function* allPages(client: RespClient, filter: Filter): AsyncGenerator<ScanPage> {
  let cursor = 0;
  let restarts = 0;
  const budget = filter.pattern && client.host.thread.pipeline.budgetFor(client.principal);
  do {
    const page = await scanPage(client, cursor, filter, budget);
    if (page.isRestarted && ++restarts > MAX_RESTARTS) throw new ReplyError(CLUSTER_CHANGING);
    yield page;
    cursor = page.cursor;
  } while (cursor !== 0 && !client.isClosed);
}

function scanReply({ cursor, bytes, bounds }: ScanPage): Reply {
  return [String(cursor), { type: 'ranges', bytes, bounds }];
}

/** A round trip costs more than a hundred keys, so the default is not Redis' 10. */
function scan(client: RespClient, args: Arguments): Reply | Promise<Reply> {
  const page = scanPage(client, ...parseScan(args, DEFAULT_SCAN_LIMIT));
  return page instanceof Promise ? page.then(scanReply) : scanReply(page);
}

async function keys(client: RespClient, args: Arguments): Promise<Reply> {
  // A key that is written during the scan may be listed twice.
  const found = new Set<string>();
  let bytes = 0;
  for await (const page of allPages(client, {
    limit: MAX_SCAN_COUNT,
    pattern: argument(args, 1),
  })) {
    if (page.isRestarted) bytes = 0;
    for (let n = 0; 2 * n < page.bounds.length; n++) {
      const key = nameAt(page, n).toString('latin1');
      found.add(key);
      bytes += key.length;
    }
    if (found.size > MAX_KEYS || bytes > MAX_KEYS_BYTES) {
      const limits = `${MAX_KEYS} keys or ${MAX_KEYS_BYTES / 2 ** 20} MiB`;
      throw new ReplyError(`ERR the reply of KEYS would exceed ${limits}; use SCAN`);
    }
  }
  return Array.from(found, (key) => Buffer.from(key, 'latin1'));
}

/** Picks from the next page of an endless scan, which is in the order of the keys' hashes. */
async function randomKey(client: RespClient): Promise<Reply> {
  let cursor = scansOf(client).sampleCursor;
  // The first pass may start in the middle, so only the second shows that there are no keys.
  for (let passes = cursor === 0 ? 1 : 2, restarts = 0; passes > 0 && !client.isClosed; ) {
    const page = await scanPage(client, cursor, { limit: SAMPLE_KEYS });
    if (page.isRestarted && ++restarts > MAX_RESTARTS) throw new ReplyError(CLUSTER_CHANGING);
    cursor = page.cursor;
    scansOf(client).sampleCursor = cursor;
    if (page.bounds.length > 0) return nameAt(page, systemRandom.below(page.bounds.length / 2));
    if (cursor === 0) passes--;
  }
  return null;
}

async function countPages(client: RespClient): Promise<Reply> {
  let count = 0;
  for await (const page of allPages(client, { limit: MAX_SCAN_COUNT, isCount: true }))
    count = page.unlisted + page.bounds.length / 2 + (page.isRestarted ? 0 : count);
  return count;
}

/** A member that has its count needs only one page. */
function dbSize(client: RespClient): Reply | Promise<Reply> {
  const { host, principal, database } = client;
  if (host.hasPeers || !readableKeys(principal).hasDatabase(database)) return countPages(client);
  return scansOf(client).scan.countAlone(database) ?? countPages(client);
}

async function flush(client: ConnectionState, args: Arguments, target: number): Promise<Reply> {
  const hasValidMode = args.length === 2 && ['SYNC', 'ASYNC'].includes(keyword(args[1]));
  if (args.length > 1 && !hasValidMode) throw new ReplyError(SYNTAX_ERROR);
  client.session.writes.addSlot(ANY_SLOT);
  const { status } = await client.request({ opcode: OP_CLEAR, encoding: target });
  if (status !== STATUS.OK) throw new StatusError(status);
  return OK;
}

const flushAll: ConnectionCommand['run'] = (client, args) => flush(client, args, CLEAR_ALL);
const flushDb: ConnectionCommand['run'] = (client, args) =>
  flush(client, args, clearTarget(client.database));

const scanning = rowsOf('generic', { category: 'read', countsAs: ['scan'] });
const clearing = rowsOf('server', {
  category: 'admin',
  countsAs: ['clear'],
  isAuthorizedByPipeline: true,
});
const waiting = rowsOf('generic', { category: 'write', countsAs: [], inTransaction: 'refused' });

export const DATABASE_COMMANDS: readonly ConnectionCommand[] = [
  scanning('scan', -2, 'Lists keys page by page, with `MATCH`, `COUNT` and `TYPE`.', scan),
  scanning('keys', 2, 'Lists the keys that match a pattern, up to 100 000.', keys),
  scanning('randomkey', 1, 'Returns a random key.', randomKey),
  scanning('dbsize', 1, 'Returns the number of keys.', dbSize, { group: 'server' }),
  clearing('flushall', -1, 'Removes the keys of all databases in the cluster.', flushAll),
  clearing('flushdb', -1, 'Removes the keys of the selected database in the cluster.', flushDb, {
    category: 'write',
    writesDatabase: true,
  }),
  waiting('wait', 3, 'Waits until replicas have the earlier writes of the connection.', wait),
];
