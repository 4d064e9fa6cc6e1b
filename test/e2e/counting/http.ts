/** Each route for keys. */
import {
  HTTP_ROUTES,
  type HttpRoute,
  type RouteId,
} from '../../../src/protocol/http/httpRoutes.js';
import { request } from '../support/security.js';
import { CLEARED_DATABASE, Keys, type Turn, type Workload } from './expectedCounts.js';

interface Case {
  readonly key?: string;
  readonly query?: string;
  readonly body?: string | object;
  readonly lease?: string;
}

interface Body {
  readonly code?: string;
  readonly results?: readonly { readonly code: string }[];
  readonly siblings?: readonly unknown[];
}

/** The Redis commands of `runCommands` are counted as such: see `test/e2e/prompt.test.ts`. */
export const KEY_ROUTES = HTTP_ROUTES.filter(
  ({ id, access }) => id !== 'runCommands' && (access === 'keys' || /^(scan|count)Keys$/.test(id)),
);

const OWNER = 'o'.repeat(16);

const onEach = (keys: Keys, rest: Case = {}): Case[] =>
  keys.ofEachKind().map((key) => ({ key, ...rest }));

const batchOf = (names: readonly string[], rest = {}): Case[] => [
  { body: { items: names.map((key) => ({ key, ...rest })) } },
];

export const CASES: Partial<Record<RouteId, (keys: Keys) => Case[]>> = {
  getKey: (keys) => [...onEach(keys), { key: keys.absent(), query: 'unknown=1' }],
  setKey: (keys) => [{ key: keys.value(), body: '2' }],
  deleteKey: (keys) => [{ key: keys.value() }, { key: keys.absent() }],
  touchKey: (keys) => onEach(keys, { query: 'ttl=1m' }),
  getKeyMeta: onEach,
  getCollection: onEach,
  listGroups: onEach,
  listPending: (keys) => onEach(keys, { query: 'group=g' }),
  editCollection: (keys) =>
    [keys.absent(), keys.value()].map((key) => ({
      key,
      body: { type: 'set', put: { value: 'a' } },
    })),
  countKeys: () => [{ query: 'prefix=none' }],
  scanKeys: () => [{ query: 'prefix=none' }],
  increment: (keys) => onEach(keys, { body: {} }),
  acquireLease: (keys) => onEach(keys, { body: {} }),
  fillLease: (keys) => [{ key: keys.absent(), body: '1', lease: '"1"' }],
  renewLease: (keys) => [{ key: keys.absent(), lease: '"1"' }],
  releaseLease: (keys) => [{ key: keys.absent() }],
  batchGet: (keys) => batchOf(keys.ofEachKind()),
  batchSet: (keys) =>
    batchOf([keys.value(), keys.absent()], { value: { encoding: 'text', data: '2' } }),
  batchDelete: (keys) => batchOf([keys.value(), keys.absent()]),
  clear: () => [{ body: {} }],
  getSiblings: onEach,
  putSibling: (keys) => [{ key: keys.absent(), body: '1' }],
  deleteSiblings: (keys) => [{ key: keys.absent(), query: 'context=' }],
  getStrongKey: (keys) => [{ key: keys.absent() }],
  setStrongKey: (keys) => [{ key: keys.absent(), body: '1' }],
  deleteStrongKey: (keys) => [{ key: keys.absent() }],
  scanStrongKeys: () => [{ query: 'prefix=none' }],
  listLocks: () => [{}],
  acquireLock: (keys) => [{ key: keys.absent(), body: { owner: OWNER } }],
  renewLock: (keys) => [{ key: keys.absent(), body: { owner: OWNER, ttl_ms: 1000 } }],
  releaseLock: (keys) => [{ key: keys.absent(), body: { owner: OWNER } }],
  transact: (keys) => [{ body: { on_success: [{ op: 'get', key: keys.absent() }] } }],
};

async function send(turn: Turn, route: HttpRoute, one: Case): Promise<void> {
  const { key = '', query, body, lease } = one;
  const isStrong = route.path.startsWith('/v1/strong/');
  const database = isStrong ? 'none' : route.id === 'clear' ? CLEARED_DATABASE : turn.database;
  const search = [query, !isStrong && `database=${database}`].filter(Boolean).join('&');
  const isJson = typeof body === 'object';
  const reply = await request(
    turn.server,
    turn.token,
    `${route.path.replace('{key}', encodeURIComponent(key))}?${search}`,
    {
      method: route.method,
      headers: {
        'orlop-level': turn.level,
        ...(isJson && { 'content-type': 'application/json' }),
        ...(lease && { 'if-match': lease }),
      },
      ...(body !== undefined && { body: isJson ? JSON.stringify(body) : body }),
    },
  );
  const {
    code = 'OK',
    results,
    siblings,
  }: Body = reply.text[0] === '{' ? JSON.parse(reply.text) : {};
  const command = isStrong && !/txn|lock/.test(route.name) ? `strong_${route.name}` : route.name;
  const isInspection = /^\/v1\/(meta|streams)\//.test(route.path);
  // Each operation of a batch that runs is a request.
  const batch = route.path.startsWith('/v1/batch/') ? results : undefined;
  for (const result of batch ?? [{ code: siblings?.length === 0 ? 'NOT_FOUND' : code }])
    turn.counts.addStatus(command, database, result.code, isInspection);
}

export const HTTP: Workload = {
  protocol: 'http',
  setup: Keys.setup,
  async send(turn) {
    const keys = new Keys(turn.prefix);
    for (const route of KEY_ROUTES)
      for (const one of CASES[route.id]?.(keys) ?? []) await send(turn, route, one);
  },
};
