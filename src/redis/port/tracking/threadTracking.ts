/** The tracking of one thread. It follows the cluster's changes only while clients need them. */

import { sleep, type Timer } from '../../../base/timers.js';
import { peekFlags } from '../../../cluster/replication/replicaRequests.js';
import type { ResponseCallback } from '../../../pipeline/sessions/localClient.js';
import { COUNTER } from '../../../pipeline/sharedState.js';
import { CHANGE_CLEAR, CHANGE_RESET, ChangeReader } from '../../../protocol/changes.js';
import { requestFrame } from '../../../protocol/request.js';
import { FLAG_INSPECT, OP_GET } from '../../../protocol/wire.js';
import type { Mailbox, ProtocolHost } from '../../../server/ports/protocolServer.js';
import type {
  ClusterChanges,
  ClusterChangesListener,
} from '../../../services/watch/clusterChanges.js';
import type { ConnectionState } from '../connectionState.js';
import type { RespHost } from '../serverCommand.js';
import { changeOf } from './ownCalls.js';
import { Redirects } from './redirects.js';
import { type Change, TrackedKeys } from './trackedKeys.js';
import { Tracker, type TrackingOptions } from './tracker.js';

const SWEEP_MS = 250;
/** The streams stay open for this long after the last client, which may be reconnecting. */
const LINGER_MS = 10_000;
const START_POLL_MS = 2;
/** After this time tracking starts without the stream of a slow node, whose start is a flush. */
const START_WAIT_MS = 1000;
const PEEK_TIMEOUT_MS = 5000;
/**
 * Once a user's BCAST connections have taken this many comparisons for one list of changes, the
 * others get a flush instead. A match counts as `MATCH_WORK` comparisons.
 */
const MAX_BROADCAST_WORK = 1_000_000;
const MATCH_WORK = 20;

export class ThreadTracking implements ClusterChangesListener {
  /** The servers of a thread's two ports have the same mailbox. */
  static readonly #byMailbox = new WeakMap<Mailbox, ThreadTracking>();
  readonly redirects: Redirects;
  readonly table: TrackedKeys;
  readonly #thread: ProtocolHost;
  readonly #trackers = new Map<ConnectionState, Tracker>();
  readonly #broadcasts = new Set<Tracker>();
  /** The connections that have a listener for their reset. */
  readonly #known = new WeakSet<ConnectionState>();
  #changes: ClusterChanges | undefined;
  #timer: Timer | undefined;
  #idleMs = 0;

  static of({ thread, mailbox }: RespHost): ThreadTracking {
    const tracking = ThreadTracking.#byMailbox.get(mailbox) ?? new ThreadTracking(thread, mailbox);
    ThreadTracking.#byMailbox.set(mailbox, tracking);
    return tracking;
  }

  private constructor(thread: ProtocolHost, mailbox: Mailbox) {
    this.#thread = thread;
    this.redirects = new Redirects(thread, mailbox);
    const onResize = (keys: number, items: number): void => {
      thread.counters[COUNTER.trackedKeys] = keys;
      thread.counters[COUNTER.trackedItems] = items;
    };
    const maxBytes = thread.limits.tableBytes;
    this.table = new TrackedKeys({ timers: thread.timers, peek: this.#peek, maxBytes, onResize });
  }

  #countClients(): void {
    this.#thread.counters[COUNTER.trackingClients] = this.#trackers.size;
  }

  trackerOf(client: ConnectionState): Tracker | undefined {
    return this.#trackers.get(client);
  }

  async start(client: ConnectionState, options: TrackingOptions): Promise<void> {
    const thread = this.#thread;
    const deadlineMs = thread.clock.monotonicMs() + START_WAIT_MS;
    while (
      !thread.isDraining &&
      !this.#follow().isComplete &&
      thread.clock.monotonicMs() < deadlineMs
    )
      await sleep(thread.timers, START_POLL_MS);
    const tracker = new Tracker(client, options, this);
    this.#trackers.set(client, tracker);
    this.#countClients();
    if (options.mode === 'bcast') this.#broadcasts.add(tracker);
    client.tracking = tracker;
    if (this.#known.has(client)) return;
    this.#known.add(client);
    client.onReset(() => {
      this.#known.delete(client);
      this.stop(client);
    });
  }

  stop(client: ConnectionState): void {
    const tracker = this.#trackers.get(client);
    if (tracker === undefined) return;
    tracker.stop();
    this.#trackers.delete(client);
    this.#countClients();
    this.#broadcasts.delete(tracker);
    client.tracking = undefined;
  }

  #follow(): ClusterChanges {
    const thread = this.#thread;
    this.#idleMs = 0;
    this.#timer ??= thread.timers.every(SWEEP_MS, () => thread.guard(this.#tick)).unref();
    this.#changes ??= thread.followChanges(this);
    return this.#changes;
  }

  readonly #tick = (): void => {
    for (const tracker of this.#trackers.values()) tracker.checkAccess();
    if (!this.#thread.isDraining) this.table.sweep();
    this.#idleMs = this.#trackers.size > 0 ? 0 : this.#idleMs + SWEEP_MS;
    if (this.#idleMs >= LINGER_MS) this.close();
  };

  close(): void {
    this.#timer?.cancel();
    this.#changes?.stop();
    this.#timer = undefined;
    this.#changes = undefined;
  }

  readonly #peek = (name: string, callback: ResponseCallback): void => {
    const { view, pipeline, forwarder, clock } = this.#thread;
    const key = Buffer.from(name, 'latin1');
    // With INSPECT, the key expires when it does for clients.
    const flags = peekFlags(false) | FLAG_INSPECT;
    const request = requestFrame({ id: 0, opcode: OP_GET, flags, key });
    const owner = view.masterOf(key);
    if (forwarder === undefined || owner === undefined || owner.id === view.self)
      pipeline.callLocal(request, callback);
    else forwarder.request(owner, request, clock.monotonicMs() + PEEK_TIMEOUT_MS, callback);
  };

  onReset(): void {
    for (const tracker of this.#trackers.values()) tracker.onReset();
  }

  onChanges(bytes: Uint8Array): void {
    if (this.#trackers.size === 0) return;
    const changes: Change[] = [];
    const clears = new Map<string, Uint8Array>();
    for (const reader = new ChangeReader(bytes); reader.next(); ) {
      const change = changeOf(reader);
      if (change.kind === CHANGE_RESET) this.onReset();
      else if (change.kind === CHANGE_CLEAR) clears.set(change.key, reader.key());
      else changes.push(change);
    }
    for (const prefix of clears.values())
      for (const tracker of this.#trackers.values()) tracker.onClear(prefix);
    for (const change of changes) this.table.onChange(change);
    if (changes.length > 0) this.#broadcast(changes);
  }

  #broadcast(changes: readonly Change[]): void {
    const workByUser = new Map<string | null, number>();
    for (const tracker of this.#broadcasts) {
      tracker.checkAccess();
      const work = workByUser.get(tracker.user) ?? 0;
      if (work >= MAX_BROADCAST_WORK) {
        tracker.flush();
        continue;
      }
      const matching = changes.filter(({ key }) => tracker.matches(key));
      for (const change of matching) tracker.onBroadcast(change);
      const comparisons = changes.length * tracker.options.prefixes.length;
      workByUser.set(tracker.user, work + comparisons + MATCH_WORK * matching.length);
    }
  }
}
