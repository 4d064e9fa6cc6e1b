import { ConditionalTimer } from '../../../base/conditionalTimer.js';
import { isInMask } from '../../../base/databases.js';
import { slotOfName } from '../../../base/slot.js';
import { ReplyError } from '../../../protocol/resp/reply.js';
import type { ProtocolHost } from '../../../server/ports/protocolServer.js';
import type { ConnectionState } from '../connectionState.js';
import type { Redirect, RespClient } from '../serverCommand.js';
import {
  buildSlotMap,
  localAddressOf,
  type Master,
  type SlotMap,
  standaloneSlotMap,
} from './slotMap.js';

const REFRESH_MS = 250;
/**
 * A map is used for redirects once it has not changed for this many refreshes. Before that, the
 * nodes may disagree, and two of them would send a client back and forth.
 */
const SETTLED_REFRESHES = 4;

const RANGE_PARTITIONER =
  'ERR this cluster uses the range partitioner and has no hash slots; ' +
  'connect with a client that is not in cluster mode';

function mayAnnounceTo({ transaction, libraryName }: ConnectionState): boolean {
  // A client would repeat a redirected transaction without its WATCH.
  if (transaction.watched?.size) return false;
  // Some clients do not follow a redirect in the reply to EXEC.
  if (transaction.queued?.length) return false;
  // After MOVED, Valkey GLIDE can stop serving all keys for as long as a node is frozen.
  return !libraryName.startsWith('Glide');
}

export class SlotRouting {
  static readonly #byThread = new WeakMap<ProtocolHost, SlotRouting>();
  readonly #thread: ProtocolHost;
  /** Rebuilt only after one of its inputs has changed. */
  #built: SlotMap | undefined;
  #latest: SlotMap | undefined;
  #unchangedRefreshes = 0;
  readonly #timer: ConditionalTimer;
  /** The number of settled maps that followed the failure of a master. */
  #failovers = 0;
  #hasUnsettledFailure = false;
  /** Another live master if there is one: some clients reconnect if MOVED names the same node. */
  #redirectTarget: Master | undefined;

  static of({ host: { thread } }: RespClient): SlotRouting {
    const routing = SlotRouting.#byThread.get(thread) ?? new SlotRouting(thread);
    SlotRouting.#byThread.set(thread, routing);
    return routing;
  }

  private constructor(thread: ProtocolHost) {
    this.#thread = thread;
    const isUnsettled = (): boolean => this.#unchangedRefreshes < SETTLED_REFRESHES;
    const refresh = (): void => thread.guard(() => this.#refresh());
    this.#timer = new ConditionalTimer(thread.timers, REFRESH_MS, isUnsettled, refresh);
    const invalidate = (): void => {
      this.#built = undefined;
      this.#unchangedRefreshes = 0;
      this.#timer.resume();
    };
    thread.view.onTopology(invalidate);
    thread.view.onLiveness(invalidate);
  }

  /** Undefined until this node is a member, and under the range partitioner. */
  #current(): SlotMap | undefined {
    const { view } = this.#thread;
    if (view.topology?.partitioner === 'hash') this.#built ??= buildSlotMap(view);
    return this.#built;
  }

  /** Throws `ReplyError` if there is none. */
  mapFor({ socket }: RespClient): SlotMap {
    if (this.#thread.progress === undefined) {
      const { host, port } = localAddressOf(socket);
      return standaloneSlotMap(this.#thread.view.name, host, port);
    }
    const map = this.#current();
    if (map !== undefined) return map;
    const isRange = this.#thread.view.topology?.partitioner === 'range';
    throw new ReplyError(isRange ? RANGE_PARTITIONER : 'CLUSTERDOWN The cluster is down');
  }

  /** For `RespClient.redirect`. Without a settled map, it leaves the command to be forwarded. */
  redirectFor(client: ConnectionState): Redirect {
    if (this.#latest === undefined) this.#refresh();
    this.#timer.start();
    let announcedFailovers = this.#failovers;
    let batch = -1;
    let isAnnouncing = false;
    const isSettled = (): boolean =>
      this.#latest !== undefined && this.#unchangedRefreshes >= SETTLED_REFRESHES;
    const isDue = (): boolean =>
      announcedFailovers !== this.#failovers && isSettled() && mayAnnounceTo(client);
    // All of a batch or nothing, so that the client repeats its commands in their order.
    const mayAnnounce = (): boolean => {
      if (batch !== client.batch) [batch, isAnnouncing] = [client.batch, isDue()];
      return isAnnouncing;
    };
    const errorFor: Redirect['errorFor'] = (bytes, at, end) => {
      const map = this.#latest;
      if (mayAnnounce()) announcedFailovers = this.#failovers;
      if (map === undefined || !(isSettled() || isAnnouncing)) return undefined;
      // Clients know only hash slots, which do not lead to the master of an unsharded database.
      if (!isAnnouncing && isInMask(this.#thread.view.unsharded, client.database)) return undefined;
      const slot = slotOfName(bytes, at, end);
      const master = map.bySlot[slot] ?? map.self;
      if ((master === map.self && !isAnnouncing) || client.session.prefersLocalReads)
        return undefined;
      const { host, port } = master === map.self ? (this.#redirectTarget ?? master) : master;
      return `MOVED ${slot} ${host}:${port}`;
    };
    return { errorFor, mayAnnounce };
  }

  #refresh(): void {
    const map = this.#current();
    if (map !== this.#latest) {
      const { view } = this.#thread;
      if (this.#latest?.masters.some(({ name, isAlive }) => isAlive && !view.isAlive(name)))
        this.#hasUnsettledFailure = true;
      this.#latest = map;
      this.#redirectTarget = map?.masters.find((master) => master.isAlive && master !== map.self);
      this.#unchangedRefreshes = 0;
    } else if (++this.#unchangedRefreshes >= SETTLED_REFRESHES && this.#hasUnsettledFailure) {
      this.#hasUnsettledFailure = false;
      this.#failovers++;
    }
  }
}
