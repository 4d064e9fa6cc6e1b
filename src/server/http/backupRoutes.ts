/**
 * Routes for `/cache/backup` and `/cache/restore`. Each thread runs at most one backup and one
 * restore at a time.
 */

import { mergeRejectionReason } from '../../admin/readiness.js';
import { DATABASE_RULE, isDatabase } from '../../base/databases.js';
import { messageOf } from '../../base/errors.js';
import { DataKeys, NO_KEYS } from '../../persistence/disk/encryption.js';
import { SALT_BYTES } from '../../persistence/format/fileHeader.js';
import type { RecordCursor } from '../../persistence/format/record.js';
import type { LogLink } from '../../pipeline/executor.js';
import { maxStoredFrameBytes } from '../../pipeline/sessions/limits.js';
import { MISSING_SHARDS_HEADER, SKIPPED_NODES_HEADER } from '../../protocol/http/backupHeaders.js';
import type { Principal } from '../../security/principal.js';
import { Backup } from '../backup/backup.js';
import {
  type BackupPlan,
  describeSkipped,
  type PlanDeps,
  peersOf,
  planBackup,
} from '../backup/backupPlan.js';
import { mayOutliveDelete } from '../backup/mergeForwarding.js';
import { Restore } from '../backup/restore.js';
import { RestoreBuffers } from '../backup/restoreBuffers.js';
import { restoreSelection } from '../backup/restoreSelection.js';
import type { HttpExchange, Reply, RouteHandlers } from './exchange.js';
import { flagOf, parseDatabaseParameter } from './queryParameters.js';
import { jsonReply, statusReply } from './replies.js';
import type { RouteDeps } from './routeDeps.js';

const FLAGS = { backup: ['plain', 'incomplete'], restore: ['merge', 'overwrite_strong'] };
const VALUES = { backup: ['scope'], restore: ['scope', 'database', 'prefix'] };
const EMPTY_VALUE = /(^|&)\w+=(&|$)/;
const ACCESS_ENDED = 'access has ended';

/** Maximum clock skew of merged versions on a standalone node. */
const STANDALONE_MAX_SKEW_MS = 60_000;

export interface BackupRoutesDeps extends RouteDeps, Pick<PlanDeps, 'progress' | 'forwarder'> {
  /** The data log, if persistence is on. Backups are encrypted with its key. */
  readonly log: LogLink | undefined;
  /** Logs why a backup failed after its reply had started. */
  readonly onBackupFailed?: ((reason: string) => void) | undefined;
  /** Counts a streamed reply that has ended, in the metrics and the audit log. */
  readonly count: (exchange: HttpExchange, status: number) => void;
  readonly corsHeaders: (exchange: HttpExchange) => Reply['headers'];
}

/** A running backup or restore. */
interface Transfer {
  readonly principal: Principal;
  abort(): void;
}

interface Options {
  /** Null if the request names none, which stands for the cluster. */
  readonly scope: 'cluster' | 'node' | null;
  /** The flags that are set. */
  readonly flags: readonly string[];
  readonly database: number | undefined;
  readonly prefixes: readonly string[];
}

/** Returns the options of a request, or the reply that refuses it. */
function parseOptions(text: string, operation: keyof typeof FLAGS): Options | Reply {
  const allowed = FLAGS[operation];
  const values = VALUES[operation];
  const query = new URLSearchParams(text);
  const scope = query.get('scope');
  if (scope !== null && scope !== 'cluster' && scope !== 'node')
    return statusReply('BAD_REQUEST', 'scope must be node or cluster');
  const isValid = (name: string): boolean =>
    values.includes(name) || (allowed.includes(name) && flagOf(query, name) !== undefined);
  if (![...query.keys()].every(isValid)) {
    const names = [...values, ...allowed].join(' or ');
    return statusReply('BAD_REQUEST', `unknown query parameter; expected ${names}`);
  }
  const database = query.has('database') ? parseDatabaseParameter(text) : undefined;
  if (!isDatabase(database ?? 0))
    return statusReply('BAD_REQUEST', `database must be ${DATABASE_RULE}`);
  const flags = allowed.filter((name) => flagOf(query, name));
  if (flags.includes('merge') && flags.includes('overwrite_strong'))
    return statusReply('BAD_REQUEST', 'a merge overwrites no strong key');
  const prefixes = query.getAll('prefix');
  // An unset variable would otherwise select all keys, or set a flag.
  if (prefixes.includes('') || EMPTY_VALUE.test(text))
    return statusReply('BAD_REQUEST', 'a query parameter has an empty value');
  return { scope, flags, database, prefixes };
}

/** The headers name the parts that are left out. */
function headersOf({ shards, skippedNodes }: BackupPlan): Reply['headers'] {
  const headers: [string, string][] = [['content-type', 'application/octet-stream']];
  if (shards.skipped.length > 0) headers.push([MISSING_SHARDS_HEADER, describeSkipped(shards)]);
  if (skippedNodes.length > 0) headers.push([SKIPPED_NODES_HEADER, skippedNodes.join(', ')]);
  return headers;
}

export class BackupRoutes {
  readonly #deps: BackupRoutesDeps;
  /** The operations in progress on this thread. */
  readonly #inProgress = new Map<string, Transfer>();
  readonly #keys: DataKeys;
  readonly #buffers = new RestoreBuffers();

  readonly handlers = {
    backUp: (exchange, _, principal) => this.#transfer(exchange, 'backup', principal),
    restore: (exchange, _, principal) => this.#transfer(exchange, 'restore', principal),
  } satisfies Partial<RouteHandlers>;

  constructor(deps: BackupRoutesDeps) {
    this.#deps = deps;
    this.#keys = new DataKeys(deps.log?.secrets ?? []);
  }

  #transfer(exchange: HttpExchange, name: keyof typeof FLAGS, principal: Principal): void {
    const options = parseOptions(exchange.query, name);
    if ('status' in options) this.#deps.reply(exchange, options);
    else if (this.#inProgress.has(name)) {
      this.#deps.reply(exchange, statusReply('BUSY', `a ${name} is already in progress`));
    } else {
      const transfer = { principal, abort: () => {} };
      this.#inProgress.set(name, transfer);
      if (name === 'backup') this.#backup(exchange, transfer, options);
      else this.#restore(exchange, transfer, options);
    }
  }

  /** Ends the backup and the restore of a principal that may no longer run them. */
  abortUnless(isAllowed: (principal: Principal, name: string) => boolean): void {
    for (const [name, { principal, abort }] of this.#inProgress) {
      if (isAllowed(principal, name)) continue;
      this.#inProgress.delete(name);
      abort();
    }
  }

  #backup(exchange: HttpExchange, transfer: Transfer, options: Options): void {
    const { guard, reply } = this.#deps;
    const keys = options.flags.includes('plain') ? NO_KEYS : this.#keys;
    const resume = exchange.suspend();
    const start = (plan: BackupPlan | Reply): void => {
      let isStreaming = false;
      resume(() => {
        isStreaming = !('status' in plan);
        if ('status' in plan) reply(exchange, plan);
        else this.#stream(exchange, transfer, keys, plan);
      });
      if (!isStreaming) this.#release(transfer);
    };
    void this.#plan(options)
      .catch((error: unknown) => statusReply('INTERNAL', messageOf(error)))
      .then((plan) => guard(() => start(plan)));
  }

  /** Checks nodes and shards first, because a reply that has started cannot report an error. */
  async #plan({ scope, flags }: Options): Promise<BackupPlan | Reply> {
    const plan = await planBackup(this.#deps, scope ?? 'cluster', flags.includes('incomplete'));
    return 'reason' in plan ? statusReply('UNAVAILABLE', plan.reason + plan.advice) : plan;
  }

  #release(backup: Transfer): void {
    if (this.#inProgress.get('backup') === backup) this.#inProgress.delete('backup');
  }

  #stream(exchange: HttpExchange, transfer: Transfer, keys: DataKeys, plan: BackupPlan): void {
    const { pipeline, clock, timers, random, count, corsHeaders, onBackupFailed } = this.#deps;
    let backup: Backup | undefined;
    exchange.onAborted(() => {
      this.#release(transfer);
      backup?.stop('the client disconnected');
    });
    exchange.stream(
      { status: 200, headers: [...headersOf(plan), ...corsHeaders(exchange)] },
      () => backup?.onDrain(),
      (stream) => {
        const done = (failure: Error | undefined): void => {
          this.#release(transfer);
          count(exchange, failure === undefined ? 200 : 503);
          if (failure === undefined) return;
          onBackupFailed?.(failure.message);
          stream.abort();
        };
        if (this.#inProgress.get('backup') !== transfer) return done(new Error(ACCESS_ENDED));
        const salt = random.bytes(SALT_BYTES);
        backup = new Backup({ ...plan, pipeline, clock, timers, salt, keys, stream, done });
        transfer.abort = () => backup?.stop(ACCESS_ENDED);
        void backup.run();
      },
    );
  }

  /** Whether an item is part of this node's share. Strong keys belong to the whole cluster. */
  readonly #isOwnItem = (record: RecordCursor): boolean =>
    record.kind !== 'strongPut' && this.#deps.cluster.owns(record.key());

  #restore(exchange: HttpExchange, transfer: Transfer, options: Options): void {
    const { scope, flags, database, prefixes } = options;
    const { log, limits, clock, reply, progress, cluster } = this.#deps;
    const peers = peersOf(this.#deps);
    const isPartial = scope === 'node' && peers !== undefined;
    const restore = new Restore({
      ...this.#deps,
      merge: flags.includes('merge'),
      peers,
      overwritesStrong: flags.includes('overwrite_strong'),
      mayHaveForgottenDelete: (record) =>
        peers ? mayOutliveDelete(peers, record) : log !== undefined,
      isSelected: restoreSelection(database, prefixes),
      isOwn: isPartial ? this.#isOwnItem : undefined,
      maxSkewMs: progress?.clocks.maxVersionLeadMs(clock.nowMs()) ?? STANDALONE_MAX_SKEW_MS,
      checkMerge: () => mergeRejectionReason(progress, cluster),
      maxFrameBytes: maxStoredFrameBytes(limits),
      keys: this.#keys,
      buffers: this.#buffers,
      done: (result) => {
        this.#inProgress.delete('restore');
        if ('status' in result) reply(exchange, statusReply(result.status, result.message));
        else reply(exchange, jsonReply(200, result));
      },
    });
    exchange.onAborted(() => restore.fail('BAD_REQUEST', 'the client disconnected'));
    transfer.abort = () => restore.fail('UNAUTHENTICATED', ACCESS_ENDED);
    const flow = exchange.receive((chunk, isLast) => restore.push(chunk, isLast));
    restore.start(flow);
  }
}
