/** A client's change streams, one for each node that the router knows. None connects until used. */

import { ignore } from '../../base/ignore.js';
import type { Key } from '../../protocol/apiTypes.js';
import type { ExpectedIdentity } from '../connection/nodeIdentity.js';
import type { Peer } from '../routing/peer.js';
import type { Router } from '../routing/router.js';
import { NodeChangeStream } from './nodeChangeStream.js';

export class ChangeStreams {
  readonly #router: Router;
  readonly #streams = new Map<string, NodeChangeStream>();
  readonly #listeners = new Set<() => void>();
  #topology: Router['topology'];
  #isClosed = false;

  constructor(router: Router) {
    this.#router = router;
    router.onNodesChange = () => this.#update();
  }

  /** By node name, as in `Router.nodeUrls`. Empty before the first connection and after `close`. */
  get streams(): ReadonlyMap<string, NodeChangeStream> {
    return this.#streams;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** The stream of the node that `peer` connects to, once that is known. */
  streamOf(peer: Peer | undefined): NodeChangeStream | undefined {
    if (peer === undefined) return undefined;
    const name = peer === this.#router.single ? '' : peer.id;
    return name === undefined ? undefined : this.#streams.get(name);
  }

  /**
   * Calls `listener` after each change of `streams` or of the topology, and on `close`. A stream
   * that was removed has ended its watches. Returns the function that removes the listener.
   */
  onUpdate(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  /**
   * Watches one key on the node that its writes go to. Calls `wake` when the watch has begun, and
   * then whenever the key may have changed. If the node is down or refuses, `wake` is not called,
   * so the caller needs a timer too. Returns the function that ends the watch.
   */
  watchKey(key: Key, wake: () => void, database?: number): () => void {
    const router = this.#router;
    const stream = this.streamOf(
      router.single ?? router.pick(key, 'write', [], undefined, database),
    );
    const notify = (): void => wake();
    const listener = { onReady: notify, onChange: notify, onReset: notify, onError: ignore };
    return stream?.watch({ key, database }, listener) ?? ignore;
  }

  #update(): void {
    if (this.#isClosed) return;
    const { nodeUrls, topology } = this.#router;
    let hasChanged = topology !== this.#topology;
    this.#topology = topology;
    for (const [name, stream] of this.#streams) {
      if (nodeUrls.has(name)) continue;
      this.#streams.delete(name);
      void stream.close();
      hasChanged = true;
    }
    for (const [name, url] of nodeUrls) {
      this.#streams.get(name)?.moveTo(url);
      if (this.#streams.has(name)) continue;
      const identity = (): ExpectedIdentity | undefined => this.#identityOf(name);
      this.#streams.set(name, new NodeChangeStream(url, this.#router.context, identity));
      hasChanged = true;
    }
    if (hasChanged) this.#notify();
  }

  #identityOf(node: string): ExpectedIdentity | undefined {
    if (node === '') return this.#router.expectedIdentityOfAnyNode();
    return { clusterName: this.#topology?.name, clusterId: this.#topology?.cluster, node };
  }

  #notify(): void {
    for (const listener of [...this.#listeners]) listener();
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    const closing = [...this.#streams.values()].map((stream) => stream.close());
    this.#streams.clear();
    this.#notify();
    await Promise.all(closing);
  }
}
