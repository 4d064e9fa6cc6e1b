/**
 * The changes of all databases on all nodes, for one thread: its own node's stream, and that of
 * each peer over a link of its own. Every owner of a key reports a write. The copies are not
 * dropped, because the owner that serves the reads may be the last to apply it.
 */
import { DATABASE_NUMBERS, storedKey } from '../../base/databases.js';
import type { Runtime } from '../../base/runtime.js';
import type { Timer } from '../../base/timers.js';
import type { PeerCredentials } from '../../cluster/transport/peerCredentials.js';
import { createWebSocketLink, type LinkFactory } from '../../cluster/transport/peerLink.js';
import type { Pipeline } from '../../pipeline/pipeline.js';
import { FrameCall } from '../../pipeline/sessions/localClient.js';
import { requestFrame } from '../../protocol/request.js';
import { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { OP_CHANGES, OP_WATCH } from '../../protocol/wire.js';
import { LOCAL_REPLICA } from '../../security/principal.js';
import type { Member } from '../../topology/topology.js';
import type { ClusterView, Unsubscribe } from '../../topology/view.js';

export interface ClusterChangesDeps extends Pick<Runtime, 'timers' | 'random'> {
  readonly pipeline: Pick<Pipeline, 'open' | 'submit' | 'close'>;
  readonly view: ClusterView;
  /** Absent on a standalone node. */
  readonly credentials: PeerCredentials | undefined;
  readonly makeLink?: LinkFactory | undefined;
}

export interface ClusterChangesListener {
  /** A list of changes (`protocol/changes.ts`), which is valid during the call. */
  onChanges(changes: Uint8Array): void;
  /** Changes may have been missed, or reads may now go to a node that lacks some writes. */
  onReset(): void;
}

interface Stream {
  state: 'starting' | 'started' | 'refused';
  stop(): void;
}

/** While a live node has no stream, the listener is reset at this interval. */
export const CHECK_MS = 1000;
const LOCAL = '';

const WATCH_ALL = Buffer.concat([
  ...DATABASE_NUMBERS.map((database) =>
    requestFrame({ id: 0, opcode: OP_WATCH, key: storedKey(database, new Uint8Array(0)) }),
  ),
  requestFrame({ id: 0, opcode: OP_CHANGES }),
]);

const addressOf = ({ id, host, port }: Member): string => `${id} ${host} ${port}`;

export class ClusterChanges {
  readonly #deps: ClusterChangesDeps;
  readonly #listener: ClusterChangesListener;
  /** By `addressOf`, or `LOCAL`. */
  readonly #streams = new Map<string, Stream>();
  readonly #subscriptions: Unsubscribe[];
  readonly #timer: Timer;

  constructor(deps: ClusterChangesDeps, listener: ClusterChangesListener) {
    this.#deps = deps;
    this.#listener = listener;
    const reset = (): void => {
      this.#update();
      listener.onReset();
    };
    this.#subscriptions = [deps.view.onTopology(reset), deps.view.onLiveness(reset)];
    this.#timer = deps.timers.every(CHECK_MS, () => this.isComplete || reset()).unref();
    this.#update();
  }

  /** Whether every live node reports its changes. */
  get isComplete(): boolean {
    const live = this.#deps.view.peers.filter(({ id }) => this.#deps.view.isAlive(id));
    return [LOCAL, ...live.map(addressOf)].every(
      (name) => this.#streams.get(name)?.state === 'started',
    );
  }

  #update(): void {
    const peers = new Map(this.#deps.view.peers.map((peer) => [addressOf(peer), peer]));
    for (const [name, stream] of this.#streams) {
      if (stream.state !== 'refused' && (name === LOCAL || peers.has(name))) continue;
      stream.stop();
      this.#streams.delete(name);
    }
    if (!this.#streams.has(LOCAL)) this.#streams.set(LOCAL, this.#openLocal());
    const { credentials } = this.#deps;
    if (credentials === undefined) return;
    for (const [name, peer] of peers)
      if (!this.#streams.has(name)) this.#streams.set(name, this.#openRemote(peer, credentials));
  }

  #openLocal(): Stream {
    const { pipeline } = this.#deps;
    const stream: Stream = { state: 'starting', stop: () => pipeline.close(session) };
    const session = new FrameCall(LOCAL_REPLICA, (message) => {
      const responses = new ResponseReader();
      responses.reset(message);
      this.#receive(stream, responses);
    });
    pipeline.open(session);
    pipeline.submit(session, WATCH_ALL);
    return stream;
  }

  #openRemote({ id, host, port }: Member, credentials: PeerCredentials): Stream {
    const { view, timers, random, makeLink = createWebSocketLink } = this.#deps;
    const stream: Stream = { state: 'starting', stop: () => link.stop() };
    const link = makeLink({
      host,
      port,
      credentials,
      timers,
      random,
      name: `changes for ${view.self}`,
      expected: () => view.memberOf(id),
      onUp: (send) => send(WATCH_ALL),
      onDown: () => this.#setState(stream, 'starting'),
      onResponses: (responses) => this.#receive(stream, responses),
    });
    link.start();
    return stream;
  }

  #receive(stream: Stream, responses: ResponseReader): void {
    while (stream.state !== 'refused' && responses.next()) {
      const { status, opcode, bytes, bodyAt, bodyEnd } = responses;
      if (status !== STATUS.OK) this.#setState(stream, 'refused');
      else if (opcode === OP_CHANGES) {
        this.#setState(stream, 'started');
        this.#listener.onChanges(bytes.subarray(bodyAt, bodyEnd));
      }
    }
  }

  /** A start is a reset too, because the node may have served reads before it. */
  #setState(stream: Stream, state: Stream['state']): void {
    const isReset = (stream.state === 'started') !== (state === 'started');
    stream.state = state;
    if (isReset) this.#listener.onReset();
  }

  stop(): void {
    this.#timer.cancel();
    for (const unsubscribe of this.#subscriptions) unsubscribe();
    for (const stream of this.#streams.values()) {
      stream.state = 'refused';
      stream.stop();
    }
    this.#streams.clear();
  }
}
