/**
 * Routes for `/cache/backup` and `/cache/restore`. Each thread runs at most one backup and one
 * restore at a time.
 */

import { backupSourceDocument, MISSING_SHARDS_HEADER } from '../../admin/backupSource.js';
import { mergeRejectionReason } from '../../admin/readiness.js';
import type { Clock } from '../../base/clock.js';
import type { Random } from '../../base/random.js';
import type { Timers } from '../../base/timers.js';
import { incompleteReason } from '../../cluster/replication/completeness.js';
import type { ReplicationProgress } from '../../cluster/replication/replicationProgress.js';
import { DataKeys, NO_KEYS } from '../../persistence/disk/encryption.js';
import { SALT_BYTES } from '../../persistence/format/fileHeader.js';
import type { LogLink } from '../../pipeline/executor.js';
import type { Limits } from '../../pipeline/limits.js';
import type { Pipeline } from '../../pipeline/pipeline.js';
import type { Principal } from '../../security/principal.js';
import type { ClusterView } from '../../topology/view.js';
import { Backup, type BackupContents } from '../backup/backup.js';
import { Restore } from '../backup/restore.js';
import { RestoreBuffers } from '../backup/restoreBuffers.js';
import type { ReplyStream } from '../backup/streams.js';
import { findUnavailableShards, type ShardSelection } from '../backup/strongShards.js';
import type { HttpExchange, Reply, RouteHandlers } from './exchange.js';
import { jsonReply, statusReply } from './replies.js';

const QUERIES = { backup: ['plain', 'keys', 'strong', 'incomplete'], restore: ['merge'] };

/** Maximum clock skew of merged versions on a standalone node. */
const STANDALONE_MAX_SKEW_MS = 60_000;

export interface BackupRoutesDeps {
  readonly pipeline: Pipeline;
  readonly limits: Limits;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  /** The data log, if persistence is on. Backups are encrypted with its key. */
  readonly log: LogLink | undefined;
  /** Source of the clock skew and recovery state. Absent on a standalone node. */
  readonly progress?: ReplicationProgress | undefined;
  readonly cluster: ClusterView;
  /** The run id of the node's store. */
  readonly runId: string;
  /** Sends a reply and counts it in the metrics. */
  readonly reply: (exchange: HttpExchange, reply: Reply) => void;
  /** Counts a streamed reply in the metrics. */
  readonly count: (exchange: HttpExchange, status: number) => void;
  readonly corsHeaders: (exchange: HttpExchange) => Reply['headers'];
}

/** A running backup or restore. */
interface Transfer {
  readonly principal: Principal;
  abort(): void;
}

/** Generated clients write a flag as `name=true` or `name=false`. */
function parseFlag(text: string): string[] {
  return text.endsWith('=false') ? [] : [text.replace(/=true$/, '')];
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
    getBackupSource: (exchange) => this.#deps.reply(exchange, this.#describeSource()),
  } satisfies Partial<RouteHandlers>;

  constructor(deps: BackupRoutesDeps) {
    this.#deps = deps;
    this.#keys = new DataKeys(deps.log?.secrets ?? []);
  }

  #transfer(exchange: HttpExchange, name: keyof typeof QUERIES, principal: Principal): void {
    const { query } = exchange;
    const options = query === '' ? [] : query.split('&').flatMap(parseFlag);
    const refusal = name === 'backup' ? this.#backupRefusal(options) : undefined;
    if (options.some((option) => !QUERIES[name].includes(option))) {
      const hint = `unknown query parameter; expected ${QUERIES[name].join(' or ')}`;
      this.#deps.reply(exchange, statusReply('BAD_REQUEST', hint));
    } else if (this.#inProgress.has(name)) {
      this.#deps.reply(exchange, statusReply('BUSY', `a ${name} is already in progress`));
    } else if (refusal !== undefined) this.#deps.reply(exchange, refusal);
    else {
      const transfer = { principal, abort: () => {} };
      this.#inProgress.set(name, transfer);
      if (name === 'backup') this.#backup(exchange, transfer, options);
      else this.#restore(exchange, transfer, options.includes('merge'));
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

  /** A cluster backup, which asks for `keys` and `strong`, decides which nodes it can rely on. */
  #backupRefusal(options: readonly string[]): Reply | undefined {
    if (['keys', 'strong', 'incomplete'].some((option) => options.includes(option)))
      return undefined;
    const reason = incompleteReason(this.#deps.progress, this.#deps.cluster);
    if (reason === undefined) return undefined;
    const hint = 'use another node, or accept that with --incomplete (?incomplete over HTTP)';
    return statusReply('UNAVAILABLE', `${reason}, so its backup may lack keys: ${hint}`);
  }

  #describeSource(): Reply {
    const isEncrypted = this.#keys.secrets.length > 0;
    return jsonReply(200, backupSourceDocument({ ...this.#deps, isEncrypted }));
  }

  /** Checks the shards first, because a reply that has started can no longer report an error. */
  #backup(exchange: HttpExchange, transfer: Transfer, options: readonly string[]): void {
    if (options.includes('keys')) {
      this.#stream(exchange, transfer, NO_KEYS, { cache: 'keys', shards: undefined });
      return;
    }
    const { pipeline, cluster, reply } = this.#deps;
    const keys = options.includes('plain') ? NO_KEYS : this.#keys;
    const cache = options.includes('strong') ? 'none' : 'items';
    // Without a topology, either all shards are available or none is.
    const count = cluster.topology?.shards?.length ?? 1;
    const resume = exchange.suspend();
    findUnavailableShards(pipeline, count, (skipped) => {
      let isStreaming = false;
      resume(() => {
        isStreaming = skipped.length === 0 || options.includes('incomplete');
        const shards = { count, skipped };
        if (isStreaming) this.#stream(exchange, transfer, keys, { cache, shards });
        else reply(exchange, unavailableShardsReply(shards));
      });
      if (!isStreaming) this.#release(transfer);
    });
  }

  #release(backup: Transfer): void {
    if (this.#inProgress.get('backup') === backup) this.#inProgress.delete('backup');
  }

  #stream(
    exchange: HttpExchange,
    transfer: Transfer,
    keys: DataKeys,
    contents: BackupContents,
  ): void {
    const { count } = this.#deps;
    let backup: Backup | undefined;
    exchange.onAborted(() => {
      this.#release(transfer);
      backup?.stop();
    });
    const { shards } = contents;
    const headers: [string, string][] = [['content-type', 'application/octet-stream']];
    if (shards?.skipped.length) headers.push([MISSING_SHARDS_HEADER, describeSkipped(shards)]);
    exchange.stream(
      { status: 200, headers: [...headers, ...this.#deps.corsHeaders(exchange)] },
      () => backup?.onDrain(),
      (stream) => {
        transfer.abort = () => {
          backup?.stop();
          stream.abort();
        };
        if (this.#inProgress.get('backup') !== transfer) return transfer.abort();
        count(exchange, 200);
        backup = this.#createBackup(stream, keys, contents);
        backup.start();
      },
    );
  }

  #createBackup(stream: ReplyStream, keys: DataKeys, contents: BackupContents): Backup {
    const { pipeline, clock, timers, random } = this.#deps;
    const salt = random.bytes(SALT_BYTES);
    const done = (failure: Error | undefined): void => {
      this.#inProgress.delete('backup');
      if (failure !== undefined) stream.abort();
    };
    return new Backup({ pipeline, clock, timers, salt, keys, ...contents, stream, done });
  }

  #restore(exchange: HttpExchange, transfer: Transfer, merge: boolean): void {
    const { pipeline, limits, clock, timers, reply } = this.#deps;
    const { progress, cluster, random } = this.#deps;
    const restore = new Restore({
      pipeline,
      merge,
      maxSkewMs: progress?.maxVersionLeadMs(clock.nowMs()) ?? STANDALONE_MAX_SKEW_MS,
      checkMerge: () => mergeRejectionReason(progress, cluster),
      clock,
      timers,
      random,
      maxFrameBytes: limits.maxFrameBytes,
      keys: this.#keys,
      buffers: this.#buffers,
      done: (result) => {
        this.#inProgress.delete('restore');
        if ('status' in result) reply(exchange, statusReply(result.status, result.message));
        else reply(exchange, jsonReply(200, result));
      },
    });
    exchange.onAborted(() => restore.stop());
    transfer.abort = () => restore.stop({ status: 'UNAUTHENTICATED', message: 'access has ended' });
    const flow = exchange.receive((chunk, isLast) => restore.push(chunk, isLast));
    restore.start(flow);
  }
}
