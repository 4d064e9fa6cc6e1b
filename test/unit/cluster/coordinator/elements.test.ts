/** ELEMENTS and EDIT run on the owner that runs a key's calls, whichever node receives them. */
import { expect, test } from 'vitest';
import { decodeElementsResult } from '../../../../src/protocol/elements.js';
import { LEVEL_ALL, LEVEL_ONE, LEVEL_QUORUM, TYPE_SET } from '../../../../src/protocol/wire.js';
import type { ClientPrincipal } from '../../../../src/security/clientPrincipal.js';
import type { Strategy } from '../../../../src/topology/topology.js';
import { principalWith } from '../../../support/accessHarness.js';
import { edit, query } from '../../../support/collections.js';
import { RecordingSession } from '../../../support/pipelineHarness.js';
import { encodeRequest, type Request, STATUS } from '../../../support/wire.js';
import { firstTopology, member } from '../support/clusters.js';
import { LinkedPipelines } from '../support/linkedPipelines.js';

const COUNT = query(TYPE_SET, 'k', { kind: 'count' });
const add = (name: string): Request =>
  edit(TYPE_SET, 'k', [{ kind: 'put', member: Buffer.from(name) }]);

class Cluster extends LinkedPipelines {
  constructor(strategy: Strategy, copies: number) {
    const members = [...'abcd'].map((id) => member(id, { host: id }));
    super({ ...firstTopology(members, copies), strategy }, {});
  }

  /** The number of elements, or the negated status. */
  call(id: string, request: Request, principal?: ClientPrincipal): number {
    const { pipeline } = this.node(id);
    const client = principal ? new RecordingSession(principal) : this.node(id).openClient();
    if (principal) pipeline.open(client);
    pipeline.submit(client, encodeRequest(request));
    this.run();
    const { status = 99, body = new Uint8Array() } = client.responses[0] ?? {};
    return status === STATUS.OK ? decodeElementsResult(body).count : -status;
  }
}

// Nothing is replicated here, so only one node has the key, and only it can acknowledge.
test.each([
  ['multi-master', 3, LEVEL_ONE],
  ['multi-master', 1, LEVEL_QUORUM],
  ['primary-replica', 3, LEVEL_ONE],
  ['primary-replica', 1, LEVEL_ALL],
  ['chain', 1, LEVEL_ONE],
] as const)('%s with %i copies at level %i', (strategy, copies, level) => {
  const cluster = new Cluster(strategy, copies);
  const ids = [...'abcd'];
  expect(ids.map((id) => cluster.call(id, { ...add(id), level }))).toEqual([1, 2, 3, 4]);
  expect(ids.map((id) => cluster.call(id, { ...COUNT, level }))).toEqual([4, 4, 4, 4]);
});

test("a role's max-value limits the whole collection, also in a forwarded edit", async () => {
  const cluster = new Cluster('multi-master', 1);
  const writer = await principalWith([{ allow: ['write'] }], {
    roles: { own: { 'max-value': '10b' } },
  });
  const counts = [...'abcd'].map((id) => cluster.call(id, add(id), writer));
  expect(counts).toEqual([1, 2, 3, -STATUS.TOO_LARGE]);
  expect(cluster.call('a', COUNT, writer)).toBe(-STATUS.FORBIDDEN);
});
