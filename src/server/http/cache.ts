/**
 * `/cache/…`: what is done to everything a node holds at once. One backup and one restore at a time
 * may be under way on a thread; who may do anything at all may do this, too.
 */

import { mergeObstacle } from '../../admin/readiness.js';
import type { Clock } from '../../base/clock.js';
import type { Random } from '../../base/random.js';
import type { Timers } from '../../base/timers.js';
import type { Reach } from '../../cluster/replication/reach.js';
import type { ClusterView } from '../../cluster/topology/view.js';
import { DataKeys, NO_KEYS } from '../../persistence/disk/dataKeys.js';
import { SALT_BYTES } from '../../persistence/format/fileHeader.js';
import type { Gather, LogLink } from '../../pipeline/executor.js';
import type { Limits } from '../../pipeline/limits.js';
import { Backup } from './backup.js';
import type { Exchange, Reply, ReplyStream } from './exchange.js';
import { jsonReply, methodReply, statusReply } from './replies.js';
import { Restore } from './restore.js';
import { RestoreRoom } from './restoreRoom.js';

/** The path under which these lie. */
export const CACHE_PATH = '/cache/';

/** How far ahead what is merged may be where there are no other nodes, in milliseconds. */
const LONE_SKEW_MS = 60_000;

/** What the door to the whole cache works with. */
export interface CacheDoorDeps {
  readonly gather: Gather;
  readonly limits: Limits;
  /** The verbs that HTTP requests may use, and those of the node itself. */
  readonly grants: number;
  readonly ownGrants: number;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  /** The log that the store is written to, if there is one: backups are encrypted with its key. */
  readonly log: LogLink | undefined;
  /** How clocks stand, where there may be other nodes. */
  readonly reach?: Reach | undefined;
  readonly cluster: ClusterView;
  /** Sends a reply and counts it. */
  readonly reply: (exchange: Exchange, reply: Reply) => void;
  /** Counts a reply that is sent by others. */
  readonly count: (status: number) => void;
}

/** Serves backups and takes them back. */
export class CacheDoor {
  readonly #deps: CacheDoorDeps;
  /** What is under way on this thread. */
  readonly #busy = new Set<string>();
  readonly #keys: DataKeys;
  readonly #room = new RestoreRoom();

  constructor(deps: CacheDoorDeps) {
    this.#deps = deps;
    this.#keys = new DataKeys(deps.log?.secrets ?? []);
  }

  /** Answers a request whose path is one of these; false when there is no such path. */
  handle(exchange: Exchange): boolean {
    const { path, method, query } = exchange;
    const name = path.slice(CACHE_PATH.length);
    if (name !== 'backup' && name !== 'restore') return false;
    const wish = name === 'restore' ? 'merge' : 'plain';
    if (method !== 'POST') this.#deps.reply(exchange, methodReply('POST'));
    else if (query !== '' && query !== wish) {
      const hint = `no such parameter; there is ${wish}`;
      this.#deps.reply(exchange, statusReply('BAD_REQUEST', hint));
    } else if (this.#busy.has(name)) {
      this.#deps.reply(exchange, statusReply('BUSY', `a ${name} is under way`));
    } else {
      this.#busy.add(name);
      if (name === 'backup') this.#backup(exchange, query === 'plain' ? NO_KEYS : this.#keys);
      else this.#restore(exchange, query === 'merge');
    }
    return true;
  }

  #backup(exchange: Exchange, keys: DataKeys): void {
    const { count } = this.#deps;
    let backup: Backup | undefined;
    exchange.onGone(() => {
      this.#busy.delete('backup');
      backup?.stop();
    });
    const headers = [['content-type', 'application/octet-stream']] as const;
    exchange.stream(
      { status: 200, headers },
      () => backup?.onRoom(),
      (stream) => {
        count(200);
        backup = this.#makeBackup(stream, keys);
        backup.start();
      },
    );
  }

  #makeBackup(stream: ReplyStream, keys: DataKeys): Backup {
    const { gather, ownGrants: grants, clock, timers, random } = this.#deps;
    const salt = random.bytes(SALT_BYTES);
    const done = (failure: Error | undefined): void => {
      this.#busy.delete('backup');
      if (failure !== undefined) stream.cut();
    };
    return new Backup({ gather, grants, clock, timers, salt, keys, stream, done });
  }

  #restore(exchange: Exchange, merge: boolean): void {
    const { gather, limits, grants, ownGrants, clock, timers, reply } = this.#deps;
    const { reach, cluster } = this.#deps;
    const restore = new Restore({
      gather,
      grants: merge ? ownGrants : grants,
      merge,
      maxSkewMs: reach?.maxSkewMs ?? LONE_SKEW_MS,
      mergeObstacle: () => mergeObstacle(reach, cluster),
      clock,
      timers,
      maxFrameBytes: limits.maxFrameBytes,
      keys: this.#keys,
      room: this.#room,
      done: (result) => {
        this.#busy.delete('restore');
        if ('status' in result) reply(exchange, statusReply(result.status, result.message));
        else reply(exchange, jsonReply(200, result));
      },
    });
    exchange.onGone(() => restore.stop());
    const flow = exchange.receive((piece, isLast) => restore.take(piece, isLast));
    restore.start(flow);
  }
}
