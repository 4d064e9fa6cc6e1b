/** Finds the owners of a feed record's key, and keeps one route for each set of owners. */
import { routingSlotOf, SLOTS } from '../../base/slot.js';
import type { FeedReader } from '../../store/feedReader.js';
import type { ClusterView } from '../../topology/view.js';

export interface OwnerRoutesDeps<Route> {
  readonly view: ClusterView;
  /** `ids` are the owners, this node among them. */
  readonly create: (ids: readonly string[]) => Route;
  /** Reports that the routing slots `[first, end)` have this route until `clear`. */
  readonly onSlots?: (route: Route, first: number, end: number) => void;
}

export class OwnerRoutes<Route> {
  readonly #deps: OwnerRoutesDeps<Route>;
  /** The route of each slot, computed lazily. */
  #bySlot: (Route | undefined)[] | undefined;
  /** There are few distinct routes, so they stay in the CPU cache. */
  readonly #byOwners = new Map<string, Route>();

  constructor(deps: OwnerRoutesDeps<Route>) {
    this.#deps = deps;
  }

  /** Whether all keys of a routing slot have the same owners until the topology changes. */
  get areBySlot(): boolean {
    const { view } = this.#deps;
    return view.topology?.partitioner === 'hash' && view.previousPlacement === undefined;
  }

  /** Must be called when the topology changes, or anything that `create` depends on. */
  clear(): void {
    this.#bySlot?.fill(undefined);
    this.#byOwners.clear();
  }

  of(feed: FeedReader): Route {
    const { view, onSlots } = this.#deps;
    if (!this.areBySlot) return this.#routeTo(view.groupsOf(feed.key()));
    // With a copy on every member, all slots have the same route.
    const isUniform = view.placement?.copies === view.placement?.members.length;
    const slot = isUniform
      ? 0
      : routingSlotOf(view.unsharded, feed.memory, feed.keyAt, feed.valueAt);
    this.#bySlot ??= new Array<Route | undefined>(SLOTS);
    let route = this.#bySlot[slot];
    if (route === undefined) {
      route = this.#routeTo(view.groupsOfSlot(slot));
      this.#bySlot[slot] = route;
      onSlots?.(route, slot, isUniform ? SLOTS : slot + 1);
    }
    return route;
  }

  #routeTo(groups: readonly (readonly { readonly id: string }[])[]): Route {
    const ids = [...new Set(groups.flatMap((group) => group.map(({ id }) => id)))].sort();
    const name = ids.join();
    const route = this.#byOwners.get(name) ?? this.#deps.create(ids);
    this.#byOwners.set(name, route);
    return route;
  }
}
