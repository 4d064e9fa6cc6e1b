/**
 * Routes for `/cache/backup` and `/cache/restore`. Each thread runs at most one backup and one
 * restore at a time.
 */

import { mergeRejectionReason } from '../../admin/readiness.js';
import { ALL_DATABASES, DATABASE_RULE, isDatabase } from '../../base/databases.js';
import { messageOf } from '../../base/errors.js';
import { localBatchSender } from '../../cluster/repair/batches.js';
import { incompleteReason } from '../../cluster/replication/completeness.js';
import type { ReplicationProgress } from '../../cluster/shared/replicationProgress.js';
import { DataKeys, NO_KEYS } from '../../persistence/disk/encryption.js';
import { SALT_BYTES } from '../../persistence/format/fileHeader.js';
import type { RecordCursor } from '../../persistence/format/record.js';
import type { LogLink } from '../../pipeline/executor.js';
import { maxStoredFrameBytes } from '../../pipeline/sessions/limits.js';
import { MISSING_SHARDS_HEADER, SKIPPED_NODES_HEADER } from '../../protocol/http/backupHeaders.js';
import type { Principal } from '../../security/principal.js';
import { Backup, type BackupContents } from '../backup/backup.js';
import { ClusterItems } from '../backup/clusterItems.js';
import { mayOutliveDelete } from '../backup/mergeForwarding.js';
import { PointInTimeReader } from '../backup/pointInTimeReader.js';
import { Restore } from '../backup/restore.js';
import { RestoreBuffers } from '../backup/restoreBuffers.js';
import { restoreSelection } from '../backup/restoreSelection.js';
import { type SourceDeps, selectSources } from '../backup/sourceNodes.js';
import { findUnavailableShards, type ShardSelection } from '../backup/strongShards.js';
import type { HttpExchange, Reply, RouteHandlers } from './exchange.js';
import { flagOf, parseDatabaseParameter } from './queryParameters.js';
import { jsonReply, statusReply } from './replies.js';
import type { RouteDeps } from './routeDeps.js';

const FLAGS = { backup: ['plain', 'incomplete'], restore: ['merge', 'overwrite_strong'] };
const VALUES = { backup: ['scope'], restore: ['scope', 'database', 'prefix'] };
const EMPTY_VALUE = /(^|&)\w+=(&|$)/;
const ACCESS_ENDED = 'access has ended';
const ONLY_THIS_NODE = 'to back up only this node, use --node (?scope=node over HTTP)';

/** Maximum clock skew of merged versions on a standalone node. */
const STANDALONE_MAX_SKEW_MS = 60_000;

export interface BackupRoutesDeps extends RouteDeps {
  /** The data log, if persistence is on. Backups are encrypted with its key. */
  readonly log: LogLink | undefined;
  /** Source of the clock skew and recovery state. Absent on a standalone node. */
  readonly progress?: ReplicationProgress | undefined;
  /** Absent on a standalone node. */
  readonly forwarder?: SourceDeps['forwarder'] | undefined;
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

/** The contents of a backup, and the response headers that name the parts left out. */
interface Plan extends BackupContents {
  readonly headers: Reply['headers'];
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

function describeSkipped({ count, skipped }: ShardSelection): string {
  return skipped.length === count ? 'all' : skipped.join(', ');
}

function unavailableShardsReply(shards: ShardSelection): Reply {
  const reason = `shards of the strong keyspace have no leader (${describeSkipped(shards)})`;
  const hint = 'back up everything else with --incomplete (?incomplete over HTTP)';
  return statusReply('UNAVAILABLE', `${reason}: ${hint}`);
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

  /** The way to the other nodes; undefined if this node is the whole cluster. */
  #peers(): SourceDeps | undefined {
    const { cluster: view, progress, forwarder, clock, timers, pipeline } = this.#deps;
    const isAlone = view.topology !== undefined && view.peerIds.length === 0;
    if (!progress || !forwarder || isAlone) return undefined;
    const callLocal = pipeline.callLocal.bind(pipeline);
    const sendLocalBatch = localBatchSender(pipeline.callLocalFrame.bind(pipeline));
    return { view, progress, forwarder, clock, timers, callLocal, sendLocalBatch };
  }

  #backup(exchange: HttpExchange, transfer: Transfer, options: Options): void {
    const { guard, reply } = this.#deps;
    const keys = options.flags.includes('plain') ? NO_KEYS : this.#keys;
    const resume = exchange.suspend();
    const start = (plan: Plan | Reply): void => {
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
  async #plan({ scope, flags }: Options): Promise<Plan | Reply> {
    const { pipeline, progress, cluster, store } = this.#deps;
    const peers = scope === 'node' ? undefined : this.#peers();
    const { topology } = cluster;
    const mayLackKeys = flags.includes('incomplete');
    const reason = peers || mayLackKeys ? undefined : incompleteReason(progress, cluster);
    if (reason !== undefined) {
      const hint = 'use another node, or accept that with --incomplete (?incomplete over HTTP)';
      return statusReply('UNAVAILABLE', `${reason}, so its backup may lack keys: ${hint}`);
    }
    // Without a topology, either all shards are available or none is.
    const count = topology?.shards?.length ?? 1;
    const [selection, skipped] = await Promise.all([
      peers && selectSources(peers),
      findUnavailableShards(pipeline, count),
    ]);
    if (typeof selection === 'string')
      return statusReply('UNAVAILABLE', `${selection}; ${ONLY_THIS_NODE}`);
    const databases = cluster.durable | (peers ? 0 : store.durableDatabases);
    const durable = new PointInTimeReader(
      { ...this.#deps, self: cluster.self, selection },
      databases,
    );
    if (durable.missing.size > 0) {
      const ids = [...durable.missing].join(', ');
      const reason = `masters of durable databases are unusable (${ids})`;
      return statusReply('UNAVAILABLE', `${reason}: wait for their successors; ${ONLY_THIS_NODE}`);
    }
    const shards = { count, skipped };
    if (skipped.length > 0 && !mayLackKeys) return unavailableShardsReply(shards);
    const headers: [string, string][] = [['content-type', 'application/octet-stream']];
    if (skipped.length > 0) headers.push([MISSING_SHARDS_HEADER, describeSkipped(shards)]);
    if (selection?.skipped.length)
      headers.push([SKIPPED_NODES_HEADER, selection.skipped.join(', ')]);
    const others = ALL_DATABASES & ~databases;
    const clusterItems = peers && selection && new ClusterItems(peers, selection, others).batches();
    return { clusterItems, durable, shards, headers };
  }

  #release(backup: Transfer): void {
    if (this.#inProgress.get('backup') === backup) this.#inProgress.delete('backup');
  }

  #stream(exchange: HttpExchange, transfer: Transfer, keys: DataKeys, plan: Plan): void {
    const { pipeline, clock, timers, random, count, corsHeaders, onBackupFailed } = this.#deps;
    let backup: Backup | undefined;
    exchange.onAborted(() => {
      this.#release(transfer);
      backup?.stop('the client disconnected');
    });
    exchange.stream(
      { status: 200, headers: [...plan.headers, ...corsHeaders(exchange)] },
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
    const peers = this.#peers();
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
