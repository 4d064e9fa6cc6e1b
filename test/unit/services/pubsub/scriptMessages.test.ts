/** The messages of scripts on a node with two I/O threads, as a peer receives them. */
import { expect, test } from 'vitest';
import type { Forwarder } from '../../../../src/cluster/transport/forwarder.js';
import { requestFrame } from '../../../../src/protocol/request.js';
import { RequestReader } from '../../../../src/protocol/requestReader.js';
import { OP_PUBLISH } from '../../../../src/protocol/wire.js';
import { Broker } from '../../../../src/services/pubsub/broker.js';
import { PubSub } from '../../../../src/services/pubsub/pubSub.js';
import type { ClusterView } from '../../../../src/topology/view.js';
import { PipelineHarness } from '../../../support/pipelineHarness.js';

const message = (value: string) => requestFrame({ id: 0, opcode: OP_PUBLISH, key: 'news', value });

function startThread(broker: Broker, lane: number, sent: string[], responses: (() => void)[]) {
  const { pipeline, timers, counters } = new PipelineHarness();
  const requestBatch: Forwarder['requestBatch'] = (_, { frame, done }) => {
    for (const request = new RequestReader(frame); request.next(); )
      sent.push(`${Buffer.from(request.value())} from ${lane}`);
    responses.push(done as () => void);
  };
  const view = { peers: [{ id: 'peer' }], onTopology: () => undefined, isAlive: () => true };
  const pubSub = new PubSub({
    connect: (deliver) => broker.connect(deliver, lane),
    counters,
    view: view as unknown as ClusterView,
    forwarder: { requestBatch, canReach: () => true } as unknown as Forwarder,
    limits: { maxBackpressureBytes: 2 ** 20 },
    clock: timers,
    timers,
    pipeline: () => pipeline,
    onFailure: (error) => expect.unreachable(String(error)),
  });
  return { pubSub, endTick: () => timers.tick() };
}

test('leave through the main thread in the order of their tickets, before a later PUBLISH', () => {
  const broker = new Broker(3);
  const sent: string[] = [];
  const responses: (() => void)[] = [];
  startThread(broker, 0, sent, responses);
  const slow = startThread(broker, 1, sent, responses);
  const fast = startThread(broker, 2, sent, responses);
  slow.pubSub.post([message('1'), message('2')], 0);
  fast.pubSub.post([message('3')], 0);
  fast.pubSub.publish(message('4'), () => undefined);
  fast.endTick();
  expect(sent).toEqual([]);
  slow.endTick();
  expect(sent.splice(0)).toEqual(['1 from 0', '2 from 0', '3 from 0']);
  for (const respond of responses.splice(0)) respond();
  slow.pubSub.publish(message('5'), () => undefined);
  expect(sent).toEqual(['4 from 2', '5 from 1']);
});
