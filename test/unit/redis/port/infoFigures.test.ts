import { expect, test } from 'vitest';
import { systemRuntime } from '../../../../src/base/runtime.js';
import { infoFigures } from '../../../../src/metrics/redis.js';
import { takeSnapshot } from '../../../../src/metrics/snapshot.js';
import { info } from '../../../../src/redis/port/admin/info.js';
import type { ConnectionState } from '../../../../src/redis/port/connectionState.js';
import { CLIENT } from '../../../../src/security/principal.js';
import { Store } from '../../../../src/store/store.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { LIMITS } from '../../../support/connectionHarness.js';
import { metricSourcesOf } from '../../../support/metricSources.js';

const store = Store.create({ memoryBytes: 8 * 2 ** 20, maxValueBytes: 1024, lanes: 1 });
const sources = metricSourcesOf(store, systemRuntime.clock);

function createThread() {
  /** The detail of each request to the main thread. */
  const asked: string[] = [];
  const handleAdmin = async (_: string, detail: 'gauges') => {
    asked.push(detail);
    return { ...infoFigures(takeSnapshot(sources), undefined, detail), peakBytes: 0 };
  };
  const parts = { store, sharedState: sources.shared, view: new ClusterView(), limits: LIMITS };
  const host = { kind: 'port', thread: { ...systemRuntime, ...parts, handleAdmin } };
  const connect = () => {
    const recorder = { commands: 0, readMs: 0, name: 'info' };
    const client = { host, principal: CLIENT, socket: {}, replies: { recorder } };
    const send = (...sections: string[]) => {
      recorder.commands++;
      const args = ['INFO', ...sections].map((word) => Buffer.from(word));
      return info(client as unknown as ConnectionState, args);
    };
    return { recorder, send };
  };
  return { asked, connect };
}

test.each([
  ['server replication cluster', []],
  ['keyspace memory clients', ['gauges']],
  ['default', ['requests']],
  ['server latencystats', ['commands']],
])('INFO %s asks the main thread for %j', async (sections, details) => {
  const { asked, connect } = createThread();
  await connect().send(...sections.split(' '));
  expect(asked).toEqual(details);
});

test('connections that ask at once share one snapshot', async () => {
  const { asked, connect } = createThread();
  await Promise.all(Array.from({ length: 500 }, () => connect().send()));
  expect(asked).toHaveLength(1);
});

test('a snapshot is reused only for an INFO that has arrived with the one before', async () => {
  const { asked, connect } = createThread();
  const { recorder, send } = connect();
  const countAfter = async (change: () => unknown): Promise<number> => {
    change();
    await send();
    return asked.length;
  };
  await send();
  expect(await countAfter(() => {})).toBe(1);
  expect(await countAfter(() => recorder.commands++)).toBe(2);
  expect(await countAfter(() => recorder.readMs++)).toBe(3);
});
