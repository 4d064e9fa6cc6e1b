/** A node refuses strong requests at once only if it knows that waiting for a leader is useless. */
import { expect, it } from 'vitest';
import { getRequest, setRequest } from '../../src/protocol/requestBuilders.js';
import { Script } from './strongCases.js';

/** Partitions the cluster, and lets the links and gossip of the nodes `ids` notice. */
function cutOff(script: Script, ...ids: string[]): void {
  script.isolate(...ids);
  script.isLinkFailed = (from, to) => ids.includes(from) !== ids.includes(to);
  const others = [...script.nodes.keys()].filter((id) => !ids.includes(id));
  for (const id of ids) script.node(id).view.setDown(others);
  script.world.run(6_000);
}

const sendBoth = (script: Script, id: string) =>
  [setRequest('k', 'v', undefined, false), getRequest('k', false)].map((request) =>
    script.send(id, request),
  );

/** The results of a write and a read after a time far below their deadline. */
function promptResults(script: Script, id: string): (string | undefined)[] {
  const calls = sendBoth(script, id);
  script.world.run(500);
  return calls.map(({ result }) => result);
}

/** Five nodes: the three voters of the shard, the leader first, and then the others. */
function fiveNodes() {
  const script = new Script(1, 'abcde');
  const voters = script.node(script.leaderOf() ?? '').groups.status()[0]?.voters ?? [];
  const ids = [...voters, ...[...'abcde'].filter((id) => !voters.includes(id))];
  return { script, ids: ids as [string, string, string, string, string] };
}

it('a former leader and a node outside the group refuse at once in a minority', () => {
  const { script, ids } = fiveNodes();
  cutOff(script, ids[0], ids[3]);
  for (const id of [ids[0], ids[3]])
    expect(promptResults(script, id)).toEqual(['UNAVAILABLE', 'UNAVAILABLE']);
});

it('a minority of the members waits for the election of a shard whose majority it has', () => {
  const { script, ids } = fiveNodes();
  script.filter = () => false;
  script.world.run(6_000);
  script.isLinkFailed = (_, to) => to !== ids[1] && to !== ids[2];
  script.node(ids[1]).view.setDown([ids[0], ids[3], ids[4]]);
  const call = script.send(ids[1], setRequest('k', 'v', undefined, false));
  script.world.run(500);
  script.isolate(ids[1], ids[2]);
  expect(script.await(call)).toBe('OK');
});

it.each(['gossip', 'links'])('a node waits if only its %s report the others down', (source) => {
  const script = new Script(1, 'abc');
  cutOff(script, 'a');
  if (source === 'gossip') script.isLinkFailed = () => false;
  else script.node('a').view.setDown([]);
  expect(promptResults(script, 'a')).toEqual([undefined, undefined]);
});
