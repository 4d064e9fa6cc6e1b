/**
 * The table of the routes for keys. Each resource has a file of its own. A POST has a JSON body,
 * which is read here and handled by `jsonRoutes.ts`.
 */

import { messageOf } from '../../base/errors.js';
import { badRequest } from '../../protocol/badRequest.js';
import { StatusError } from '../../protocol/errors.js';
import { MAX_STRONG_REQUEST_BYTES } from '../../protocol/transaction.js';
import { getCollection } from './collections.js';
import { postCommands } from './commands.js';
import type { RouteHandler, RouteHandlers } from './exchange.js';
import type { JsonRouteId } from './jsonRoutes.js';
import { bodyPoolFor, KeyCall } from './keyCall.js';
import { getKeyMeta } from './keyMeta.js';
import { fillLease, releaseLease, renewLease } from './leases.js';
import { codeReply, statusReply } from './replies.js';
import type { RouteDeps } from './routeDeps.js';
import { getSiblings, writeSibling } from './siblings.js';
import { listGroups, listPending } from './streamGroups.js';
import { listStrong } from './strongScan.js';
import { deleteValue, getValue, putValue, touchValue } from './values.js';

/** Leaves room for base64, escapes and white space. */
const MAX_TXN_BODY_BYTES = 4 * MAX_STRONG_REQUEST_BYTES;
const MAX_BATCH_BODY_BYTES = 16 * 1024 * 1024;
const MAX_OPTIONS_BODY_BYTES = 4096;

let jsonRoutes: Promise<typeof import('./jsonRoutes.js')> | undefined;

export function keyRoutes(deps: RouteDeps) {
  const shared = { ...deps, bodies: bodyPoolFor(deps.limits) };
  const handler =
    (serve: (call: KeyCall) => void, isStrong = false): RouteHandler =>
    (exchange, route, principal) => {
      try {
        serve(new KeyCall(shared, { exchange, route, principal }, isStrong));
      } catch (error) {
        if (!(error instanceof StatusError)) throw error;
        deps.reply(exchange, codeReply(error.status, error.message));
      }
    };
  const strongHandler = (serve: (call: KeyCall) => void): RouteHandler => handler(serve, true);
  const { maxFrameBytes } = deps.limits;
  // Twice a frame leaves room for the largest value in base64.
  const batchLimitBytes = Math.min(MAX_BATCH_BODY_BYTES, 2 * maxFrameBytes);
  const optionsLimitBytes = Math.min(MAX_OPTIONS_BODY_BYTES, maxFrameBytes);
  const transactionLimitBytes = Math.min(MAX_TXN_BODY_BYTES, maxFrameBytes);
  return {
    getKey: handler(getValue),
    setKey: handler(putValue),
    deleteKey: handler(deleteValue),
    touchKey: handler(touchValue),
    getKeyMeta: handler(getKeyMeta),
    getCollection: handler(getCollection),
    listGroups: handler(listGroups),
    listPending: handler(listPending),
    editCollection: handler((call) => post(call, 'editCollection', batchLimitBytes)),
    increment: handler((call) => post(call, 'increment', optionsLimitBytes)),
    acquireLease: handler((call) => post(call, 'acquireLease', optionsLimitBytes)),
    fillLease: handler(fillLease),
    renewLease: handler(renewLease),
    releaseLease: handler(releaseLease),
    batchGet: handler((call) => post(call, 'batchGet', batchLimitBytes)),
    batchSet: handler((call) => post(call, 'batchSet', batchLimitBytes)),
    batchDelete: handler((call) => post(call, 'batchDelete', batchLimitBytes)),
    clear: handler((call) => post(call, 'clear', optionsLimitBytes)),
    getSiblings: handler(getSiblings),
    putSibling: handler((call) => writeSibling(call, 'put')),
    deleteSiblings: handler((call) => writeSibling(call, 'delete')),
    runCommands: handler(postCommands),
    getStrongKey: strongHandler(getValue),
    setStrongKey: strongHandler(putValue),
    deleteStrongKey: strongHandler(deleteValue),
    scanStrongKeys: strongHandler((call) => listStrong(call, 'keys')),
    listLocks: strongHandler((call) => listStrong(call, 'locks')),
    acquireLock: strongHandler((call) => post(call, 'acquireLock', optionsLimitBytes)),
    renewLock: strongHandler((call) => post(call, 'renewLock', optionsLimitBytes)),
    releaseLock: strongHandler((call) => post(call, 'releaseLock', optionsLimitBytes)),
    transact: strongHandler((call) => post(call, 'transact', transactionLimitBytes)),
  } satisfies Partial<RouteHandlers>;
}

function post(call: KeyCall, id: JsonRouteId, limitBytes: number): void {
  // A browser cannot send this content type cross-origin without a CORS preflight.
  if (!/^application\/json\s*(;|$)/i.test(call.exchange.headers.contentType))
    throw badRequest('content-type must be application/json');
  call.checkQuery([]);
  call.collect(limitBytes, async (body) => {
    let turn: Promise<void> | undefined;
    jsonRoutes ??= import('./jsonRoutes.js');
    await jsonRoutes.then(
      ({ handleJson }) =>
        call.deps.guard(() => {
          turn = call.runBudgeted(() => handleJson(id, { call, body, limitBytes }));
        }),
      (error) => call.reply(statusReply('INTERNAL', messageOf(error))),
    );
    await turn;
  });
}
