import { describe, expect, test } from 'vitest';
import { TopologyService } from '../../../../src/cluster/requests/topologyService.js';
import { Services } from '../../../../src/pipeline/stages/services.js';
import { FrameWriter } from '../../../../src/protocol/frameWriter.js';
import { encodeRequest } from '../../../../src/protocol/request.js';
import { firstResponse, ResponseReader } from '../../../../src/protocol/responseReader.js';
import { STATUS } from '../../../../src/protocol/status.js';
import {
  ENCODING_JSON,
  FLAG_VERSION,
  OP_GET,
  OP_SLOT_TABLE,
  OP_TOPOLOGY,
  OP_WATCH_TOPOLOGY,
  REQUEST_LEVEL_AT,
  REQUEST_NAMESPACE_AT,
  REQUEST_RESERVED_AT,
} from '../../../../src/protocol/wire.js';
import { CLIENT, type Principal } from '../../../../src/security/principal.js';
import { applyChange } from '../../../../src/topology/change.js';
import { slotTableOf } from '../../../../src/topology/slotTable.js';
import type { Topology } from '../../../../src/topology/topology.js';
import { decodeTopology } from '../../../../src/topology/topologyCodec.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { RecordingSession } from '../../../support/pipelineHarness.js';
import { fieldOf, hex, unhex, vectorsOf } from '../../protocol/support/vectors.js';
import { firstTopology, member } from '../support/clusters.js';

const two: Topology = {
  ...firstTopology(
    [
      member('a', { host: '10.0.0.1', instanceId: '00000000000000b0' }),
      member('b', { host: '10.0.0.1', instanceId: '00000000000000b0', weight: 2, zone: 'z' }),
    ],
    2,
  ),
  name: 'orlop',
};

class Client extends RecordingSession {
  readonly received: Uint8Array[] = [];

  constructor(principal: Principal) {
    super(principal);
    // Only an open session gets responses.
    this.execution.slot = 1;
  }

  override deliver(responses: Uint8Array): boolean {
    this.received.push(responses.slice());
    return false;
  }

  /** Takes the status, version and topology of each response received so far. */
  read(): [status: number, number: bigint | undefined, configuration: Topology | undefined][] {
    return this.received.splice(0).map((bytes) => {
      const reader = new ResponseReader();
      reader.reset(bytes);
      expect(reader.next()).toBe(true);
      const body = reader.body();
      const topology = body.length > 0 ? decodeTopology(body) : undefined;
      return [reader.status, reader.version(), topology];
    });
  }
}

function rig() {
  const view = new ClusterView();
  return { view, handler: new Services([new TopologyService(view)]), client: new Client(CLIENT) };
}

function requestOf(opcode: number, known: number): Uint8Array {
  const writer = new FrameWriter(64);
  encodeRequest(writer, { id: 9, opcode, flags: FLAG_VERSION, version: BigInt(known) });
  return writer.frame().slice();
}

describe('TopologyService', () => {
  test.each(vectorsOf('topology').map((v) => [v.name, v] as const))(
    'matches the protocol vector: %s',
    (_, vector) => {
      const { view, handler: services, client } = rig();
      view.setTopology(two);
      const frame = unhex(fieldOf(vector, 'request') ?? '');
      expect(services.request(client, frame)).toBeUndefined();
      expect(client.received.map(hex)).toEqual([hex(unhex(fieldOf(vector, 'response') ?? ''))]);
    },
  );

  test('responds NOT_FOUND before there is a topology', () => {
    const { handler: services, client } = rig();
    services.request(client, requestOf(OP_TOPOLOGY, 0));
    expect(client.read()).toEqual([[STATUS.NOT_FOUND, 0n, undefined]]);
  });

  test('pushes each topology to watchers only, until they close', () => {
    const { view, handler: services, client } = rig();
    const other = new Client(CLIENT);
    services.request(client, requestOf(OP_WATCH_TOPOLOGY, 0));
    services.request(other, requestOf(OP_TOPOLOGY, 0));
    client.received.length = 0;
    other.received.length = 0;
    view.setTopology(two);
    const next = applyChange(two, { kind: 'setWeight', id: 'a', weight: 5 });
    view.setTopology(next);
    expect(client.read()).toEqual([
      [STATUS.OK, 1n, two],
      [STATUS.OK, 2n, next],
    ]);
    // A node that has dissolved its own cluster pushes the topology of the one it joined.
    view.setTopology({ ...two, cluster: '1'.repeat(16) });
    expect(client.read()).toMatchObject([[STATUS.OK, 1n, { cluster: '1'.repeat(16) }]]);
    services.close(client);
    view.setTopology(next);
    expect([client.received, other.received]).toEqual([[], []]);
  });

  test('sends the latest slot table if it is newer, and at most one for each frame', () => {
    const { view, handler: services, client } = rig();
    const ask = (...versions: number[]): unknown[] => {
      services.request(client, Buffer.concat(versions.map((it) => requestOf(OP_SLOT_TABLE, it))));
      return client.received.splice(0).map((bytes) => {
        const response = firstResponse(bytes);
        const isJson = response.encoding === ENCODING_JSON;
        return isJson ? JSON.parse(Buffer.from(response.body()).toString()) : response.status;
      });
    };
    expect(ask(0)).toEqual([STATUS.NOT_FOUND]);
    view.setTopology(two);
    expect(ask(0, 0)).toEqual([slotTableOf(two), STATUS.UNSUPPORTED]);
    expect(ask(1)).toEqual([STATUS.NOT_FOUND]);
    const next = applyChange(two, { kind: 'demote', ids: ['a'] });
    view.setTopology(next);
    expect(ask(1)).toEqual([slotTableOf(next)]);
  });

  test('validates requests as documented and accepts any known level', () => {
    const { handler: services, client } = rig();
    const statusWith = (at: number, byte: number): number | undefined => {
      const request = requestOf(OP_TOPOLOGY, 0);
      request[at] = byte;
      services.request(client, request);
      return client.read()[0]?.[0];
    };
    expect(statusWith(REQUEST_LEVEL_AT, 3)).toBe(STATUS.NOT_FOUND);
    expect(statusWith(REQUEST_LEVEL_AT, 4)).toBe(STATUS.UNSUPPORTED);
    expect(statusWith(REQUEST_NAMESPACE_AT, 1)).toBe(STATUS.BAD_NAMESPACE);
    expect(statusWith(REQUEST_RESERVED_AT, 1)).toBe(STATUS.BAD_REQUEST);
  });

  test('leaves other requests and malformed ones to the core', () => {
    const { view, handler: services, client } = rig();
    view.setTopology(two);
    const get = new FrameWriter(64);
    encodeRequest(get, { id: 1, opcode: OP_GET, key: 'k' });
    const rest = get.frame().slice();
    const frame = Uint8Array.of(
      ...requestOf(OP_TOPOLOGY, 0),
      ...requestOf(OP_WATCH_TOPOLOGY, 0),
      ...rest,
    );
    expect(services.request(client, frame)).toEqual(rest);
    expect(client.read().length).toBe(2);
    const torn = requestOf(OP_TOPOLOGY, 0);
    torn[0] = 200;
    expect(services.request(client, torn)).toEqual(torn);
    expect(client.received).toEqual([]);
    expect(services.request(client, rest)).toBe(rest);
    expect(services.request(client, torn.subarray(0, 12))).toEqual(torn.subarray(0, 12));
  });
});
