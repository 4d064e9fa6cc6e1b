/** Finds the owners of a feed record's key, and keeps one route for each set of owners. */
import { routingSlotOf, SLOTS } from '../../base/slot.js';
import type { FeedReader } from '../../store/feedReader.js';
import type { ClusterView } from '../../topology/view.js';

export class OwnerRoutes<Route> {
  readonly #view: ClusterView;
  readonly #create: (ids: readonly string[]) => Route;
  /** The route of each slot, computed lazily. */
  #bySlot: (Route | undefined)[] | undefined;
  /** There are few distinct routes, so they stay in the CPU cache. */
  readonly #byOwners = new Map<string, Route>();

  /** `create` gets the ids of the owners, this node among them. */
  constructor(view: ClusterView, create: (ids: readonly string[]) => Route) {
    this.#view = view;
    this.#create = create;
  }

  /** Must be called when the topology changes, or anything that `create` depends on. */
  clear(): void {
    this.#bySlot?.fill(undefined);
    this.#byOwners.clear();
  }

  of(feed: FeedReader): Route {
    const view = this.#view;
    const isBySlot = view.topology?.partitioner === 'hash' && view.previousPlacement === undefined;
    if (!isBySlot) return this.#routeTo(view.groupsOf(feed.key()));
    // With a copy on every member, all slots have the same route.
    const isUniform = view.placement?.copies === view.placement?.members.length;
    const slot = isUniform
      ? 0
      : routingSlotOf(view.unsharded, feed.memory, feed.keyAt, feed.valueAt);
    this.#bySlot ??= new Array<Route | undefined>(SLOTS);
    this.#bySlot[slot] ??= this.#routeTo(view.groupsOfSlot(slot));
    return this.#bySlot[slot];
  }

  #routeTo(groups: readonly (readonly { readonly id: string }[])[]): Route {
    const ids = [...new Set(groups.flatMap((group) => group.map(({ id }) => id)))].sort();
    const name = ids.join();
    const route = this.#byOwners.get(name) ?? this.#create(ids);
    this.#byOwners.set(name, route);
    return route;
  }
}
