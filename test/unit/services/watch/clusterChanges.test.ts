import { expect, it } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import type { PeerCredentials } from '../../../../src/cluster/transport/peerCredentials.js';
import type { PeerLinkDeps } from '../../../../src/cluster/transport/peerLink.js';
import { responseMessage } from '../../../../src/protocol/response.js';
import { ResponseReader } from '../../../../src/protocol/responseReader.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { OP_CHANGES } from '../../../../src/protocol/wire.js';
import { CHECK_MS, ClusterChanges } from '../../../../src/services/watch/clusterChanges.js';
import type { Topology } from '../../../../src/topology/topology.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { ManualTimers } from '../../../support/manualTimers.js';

const message = (status: number) => responseMessage({ id: 0, opcode: OP_CHANGES, status });

class TwoNodeView extends ClusterView {
  override get topology(): Topology {
    return { target: { members: [{ id: 'a' }, { id: 'b' }] } } as unknown as Topology;
  }
}

it('resets whenever a live node may have changes that it does not report', () => {
  const [view, timers, links] = [new TwoNodeView(), new ManualTimers(), [] as PeerLinkDeps[]];
  view.identify('a');
  let resets = 0;
  const changes = new ClusterChanges(
    {
      view,
      timers,
      random: seededRandom(1),
      credentials: {} as PeerCredentials,
      pipeline: { open() {}, close() {}, submit: (session) => session.send(message(STATUS.OK)) },
      makeLink(deps) {
        links.push(deps);
        return { up: true, failed: false, start() {}, drop() {}, stop() {} };
      },
    },
    { onChanges() {}, onReset: () => resets++ },
  );
  const respond = (status: number) => (): void => {
    const responses = new ResponseReader();
    responses.reset(message(status));
    links.at(-1)?.onResponses(responses);
  };
  const wait = (): void => timers.advance(CHECK_MS);
  const steps: [string, () => void, resets: number, isComplete: boolean][] = [
    ['no stream yet', wait, 1, false],
    ['it starts', respond(STATUS.OK), 1, true],
    ['it runs', wait, 0, true],
    ['the link breaks', () => links.at(-1)?.onDown(), 1, false],
    ['the node is declared down', () => view.setDown(['b']), 1, true],
    ['it stays down', wait, 0, true],
    ['it returns', () => view.setDown([]), 1, false],
    ['it refuses', respond(STATUS.NO_SPACE), 0, false],
    ['a new link is opened', wait, 1, false],
    ['it starts again', respond(STATUS.OK), 1, true],
  ];
  for (const [name, step, ...expected] of steps) {
    resets = 0;
    step();
    expect([resets, changes.isComplete], name).toEqual(expected);
  }
});
