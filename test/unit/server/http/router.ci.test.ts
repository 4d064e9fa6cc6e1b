/** Access control of requests that wait for their body or for their login. */
import { describe, expect, it, vi } from 'vitest';
import { systemClock } from '../../../../src/base/clock.js';
import { seededRandom } from '../../../../src/base/random.js';
import { RequestRecorder } from '../../../../src/pipeline/requestStats/recorder.js';
import { RequestTable } from '../../../../src/pipeline/requestStats/requestTable.js';
import type { Session } from '../../../../src/pipeline/sessions/session.js';
import {
  HTTP_ROUTES,
  type HttpRoute,
  RESP_MEDIA_TYPE,
} from '../../../../src/protocol/http/httpRoutes.js';
import { parseUsersFile } from '../../../../src/security/usersFile.js';
import { type HttpExchange, readHeaders } from '../../../../src/server/http/exchange.js';
import { HttpRouter, type HttpRouterDeps } from '../../../../src/server/http/router.js';
import { keyOf, usersFile } from '../../../e2e/support/security.js';
import { AccessHarness } from '../../../support/accessHarness.js';

const policyOf = (users: Record<string, string[]>) => ({
  users: parseUsersFile(usersFile(users), 'f'),
});

const BODIES: Readonly<Record<string, object>> = {
  '/v1/strong/locks/acquire/{key}': { owner: 'o'.repeat(16), ttl_ms: 1000 },
  '/v1/strong/locks/renew/{key}': { owner: 'o'.repeat(16), ttl_ms: 1000 },
  '/v1/strong/locks/release/{key}': { owner: 'o'.repeat(16) },
  '/v1/strong/txn': { on_success: [{ op: 'del', key: 'k' }] },
  '/v1/collections/{key}': { type: 'set', put: { value: 'member' } },
  '/v1/batch/get': { items: [{ key: 'k' }] },
  '/v1/batch/set': { items: [{ key: 'k', value: { encoding: 'text', data: '' } }] },
  '/v1/batch/delete': { items: [{ key: 'k' }] },
};

function createRouter() {
  const roles = { some: [{ allow: ['write'], prefixes: ['other:'] }] };
  const users = usersFile({ ann: ['admin'], eve: ['writer'], joe: ['some'] }, roles);
  const harness = new AccessHarness({ users: parseUsersFile(users, 'f') });
  const execute = vi.fn(() => new Promise(() => {}));
  const open = (session: Session): void => {
    session.execution.slot = 0;
  };
  const router = new HttpRouter({
    access: harness.access,
    limits: { maxValueBytes: 100, maxFrameBytes: 100 },
    pipeline: { showToMonitor() {}, call: execute, submit: execute, open, flush() {} },
    guard: (work: () => void) => work(),
    handleAdmin: execute,
    runCommands: execute,
    reserve: { isInUse: false, onRequest() {} },
    sharedState: {},
    counters: [],
    recorder: new RequestRecorder({
      table: new RequestTable(),
      clock: systemClock,
      random: seededRandom(1),
      nextSlowLogId: () => 0,
    }),
  } as unknown as HttpRouterDeps);

  /** Delivers the head of a request. `finish` delivers its body. */
  function start(
    { method, path }: Pick<HttpRoute, 'method' | 'path'>,
    authorization = `Bearer ${keyOf('ann')}`,
    contentLength = '',
  ) {
    const request = { status: 0, finish: () => {} };
    const contentType = path === '/v1/commands' ? RESP_MEDIA_TYPE : 'application/json';
    const lease = method === 'PUT' && path.includes('leases') && { 'if-match': '"1"' };
    const given = {
      authorization,
      'content-length': contentLength,
      'content-type': contentType,
      ...lease,
    };
    const exchange: Partial<HttpExchange> = {
      method,
      path: path.replace(/\{.*/, 'k'),
      query: '',
      hasBody: true,
      headers: readHeaders(given),
      remoteEndpoint: () => ({ address: '127.0.0.1', forwardedFor: () => '', certificate: '' }),
      suspend: () => () => {},
      onAborted: () => {},
      collect: (_, done) => {
        request.finish = () => done(Buffer.from(`${JSON.stringify(BODIES[path] ?? {})}\n`));
      },
      respond: ({ status }) => {
        request.status = status;
      },
    };
    router.handle(exchange as HttpExchange);
    return request;
  }
  return { harness, execute, start };
}

const ROUTES = HTTP_ROUTES.filter(
  ({ id, method }) =>
    method === 'PUT' || (method === 'POST' && id !== 'backUp' && id !== 'restore'),
);

describe.each(ROUTES)('$method $path with a delayed body', (route) => {
  it.each([
    ['is executed if the user keeps the role', { ann: ['admin'] }, 0, 1],
    ['is refused if the user was removed', { bob: ['admin'] }, 401, 0],
    ['is refused if the user has lost the role', { ann: ['monitor'] }, 403, 0],
  ])('%s', async (_, users, refusal, runs) => {
    // Such a route needs no permission itself: each of its commands is authorized.
    const [status, executions] = refusal === 403 && !route.category ? [0, 1] : [refusal, runs];
    const { harness, execute, start } = createRouter();
    const request = start(route);
    harness.access.update(policyOf(users));
    request.finish();
    await vi.dynamicImportSettled();
    expect([request.status, execute.mock.calls.length]).toEqual([status, executions]);
  });
});

it('a refused body releases its share of the memory budget', () => {
  const { harness, start } = createRouter();
  const put = () => start({ method: 'PUT', path: '/v1/keys/k' });
  const requests = Array.from({ length: 6 }, put);
  expect(put().status).toBe(503);
  harness.access.update(policyOf({ bob: ['admin'] }));
  for (const request of requests) request.finish();
  harness.access.update(policyOf({ ann: ['admin'] }));
  expect(put().status).toBe(0);
});

it('the unfinished bodies of one user leave room for the largest value of another', () => {
  const { start } = createRouter();
  const put = (user: string) =>
    start({ method: 'PUT', path: '/v1/keys/k' }, `Bearer ${keyOf(user)}`).status;
  expect(Array(8).fill('eve').map(put)).toContain(503);
  expect(put('ann')).toBe(0);
});

it('a write of a forbidden key is refused before its body is read', () => {
  const { harness, start } = createRouter();
  expect(start({ method: 'PUT', path: '/v1/keys/k' }, `Bearer ${keyOf('joe')}`).status).toBe(403);
  expect(harness.refusals).toEqual(['role']);
});

it('unfinished batch reads leave room for writes and for small batches', () => {
  const { start } = createRouter();
  const read = (length: string) =>
    start({ method: 'POST', path: '/v1/batch/get' }, undefined, length).status;
  expect(['', '', ''].map(read)).toEqual([0, 0, 503]);
  expect(new Set(Array(100).fill('50').map(read))).toEqual(new Set([0]));
  expect(start({ method: 'PUT', path: '/v1/keys/k' }).status).toBe(0);
});

it('a request is counted and audited if too many wait for their login', () => {
  const { harness, start } = createRouter();
  const put = () => start({ method: 'PUT', path: '/v1/keys/k' }, `Basic ${btoa('ann:guess')}`);
  const statuses = Array.from({ length: 33 }, () => put().status);
  expect(statuses).toEqual([...Array(32).fill(0), 503]);
  expect(harness.refusals).toEqual(['login_unavailable']);
  expect(harness.events).toMatchObject([{ rule: 'login_unavailable', address: '127.0.0.1' }]);
});
