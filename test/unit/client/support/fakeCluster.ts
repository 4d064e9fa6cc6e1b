/** Scripted cluster nodes for a client in a `FakeEnvironment`. */
import type { Client } from '../../../../src/client/client.js';
import { createClient } from '../../../../src/client/client.js';
import { PING_ID } from '../../../../src/client/connection/keepalive.js';
import type { ClientOptions } from '../../../../src/client/options.js';
import { WATCH_TOPOLOGY_ID } from '../../../../src/client/routing/topologyWatch.js';
import type { NodeIdentity } from '../../../../src/protocol/hello.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { OP_WATCH_TOPOLOGY, RESPONSE_HAS_VALUE } from '../../../../src/protocol/wire.js';
import { partitionOf } from '../../../../src/topology/partition.js';
import { ownersOf, placementOf } from '../../../../src/topology/placement.js';
import type { Member, Topology } from '../../../../src/topology/topology.js';
import { encodeTopology } from '../../../../src/topology/topologyCodec.js';
import { firstTopology, member } from '../../cluster/support/clusters.js';
import {
  FakeEnvironment,
  type FakeSocket,
  type ReceivedRequest,
  track,
} from './fakeEnvironment.js';

/** The seed host name of the first node, which differs from its member address. */
export const SEED = 'localhost';

/** Members on consecutive ports, starting at 7001. */
export function members(...ids: string[]): Member[] {
  return ids.map((id, at) => member(id, { host: '127.0.0.1', port: 7001 + at }));
}

/** The identity that a node with this topology reports. */
export function identityOf(node: string, { cluster, version, name }: Topology): NodeIdentity {
  return { node, cluster: { id: cluster, number: version, name } };
}

export class FakeCluster {
  readonly #env: FakeEnvironment;
  topology: Topology;

  constructor(env: FakeEnvironment, ids: readonly string[], replicas: number) {
    this.#env = env;
    this.topology = firstTopology(members(...ids), replicas);
  }

  /** Connects a client to the first node through `SEED` and sends it the topology. */
  async connect(options: ClientOptions = {}): Promise<Client> {
    const [first] = this.topology.target.members as [Member];
    const onEvent = (event: FakeEnvironment['events'][number]): void =>
      void this.#env.events.push(event);
    const url = `ws://${SEED}:${first.port}`;
    const client = createClient(this.#env.runtime, url, { onEvent, ...options });
    this.handshake(first.id);
    await this.#env.tick();
    return client;
  }

  /** The most recent socket to a node. */
  socket(id: string): FakeSocket {
    const port = this.topology.target.members.find((one) => one.id === id)?.port;
    const socket = this.#env.sockets.findLast(({ url }) => url.includes(`:${port}/`));
    if (socket === undefined) throw new Error(`no socket was opened to ${id}`);
    return socket;
  }

  /** Completes a node's handshake and sends its topology. */
  handshake(id: string, topology = this.topology): void {
    const socket = this.socket(id);
    socket.handshake(1024, identityOf(id, topology));
    const opcodes = socket.requests().map(({ opcode }) => opcode);
    if (opcodes[0] !== OP_WATCH_TOPOLOGY)
      throw new Error(`${id} expected WATCH_TOPOLOGY first, but got ${opcodes}`);
    this.push(id, topology);
  }

  /** Pushes a topology from a node. */
  push(id: string, topology: Topology): void {
    const body = encodeTopology(topology);
    const response = { id: WATCH_TOPOLOGY_ID, opcode: OP_WATCH_TOPOLOGY, status: STATUS.OK };
    this.socket(id).respond({ ...response, flags: RESPONSE_HAS_VALUE, body });
  }

  /** Makes the client connect to the first owner of a key, and then reads the key there. */
  async connectAndRead(client: Client, key: string, id: string): Promise<unknown> {
    const serve = async (): Promise<void> => {
      await this.#env.tick();
      this.socket(id).respondTo(this.received(id).slice(-1));
      await this.#env.tick();
    };
    // Unlike a read, a write waits for the connection.
    track(client.touch(key, 'never'));
    this.handshake(id);
    await serve();
    const result = track(client.get(key));
    await serve();
    return result.value;
  }

  /** The requests that a node received, except for HELLO, WATCH_TOPOLOGY and keepalive pings. */
  received(id: string): ReceivedRequest[] {
    return this.socket(id)
      .requests()
      .filter(({ id, opcode }) => opcode !== OP_WATCH_TOPOLOGY && id !== PING_ID);
  }

  /** The owners of a key, in preference order. */
  ownersOf(key: string): string[] {
    const { target, partitioner } = this.topology;
    const partition = partitionOf(target, partitioner, new TextEncoder().encode(key));
    return ownersOf(placementOf(target, partitioner), partition).map(({ id }) => id);
  }

  /** `count` keys whose first owner is `id`. */
  keysOf(id: string, count: number): string[] {
    const keys: string[] = [];
    for (let n = 0; keys.length < count; n++) {
      if (this.ownersOf(`key:${n}`)[0] === id) keys.push(`key:${n}`);
    }
    return keys;
  }
}

/** A client that is connected to the first node only, and a key whose first owner is `owner`. */
export async function connectToFirst(
  ids: readonly string[],
  replicas: number,
  owner: string,
  options?: ClientOptions,
) {
  const env = new FakeEnvironment();
  const nodes = new FakeCluster(env, ids, replicas);
  const client = await nodes.connect(options);
  const [key = ''] = nodes.keysOf(owner, 1);
  return { env, nodes, client, key };
}
