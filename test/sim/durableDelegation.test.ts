/** The stream of a durable database as it passes between the threads of its master. */
import { afterEach, expect, it, vi } from 'vitest';
import { ignore } from '../../src/base/ignore.js';
import type { ReplicationProgress } from '../../src/cluster/shared/replicationProgress.js';
import { requestFrame } from '../../src/protocol/request.js';
import { firstResponse } from '../../src/protocol/responseReader.js';
import { statusName } from '../../src/protocol/status.js';
import { OP_INCR } from '../../src/protocol/wire.js';
import { Fixture, ONE_QUEUE, QUEUE } from './durableFixture.js';
import { freeWorlds } from './world.js';

afterEach(() => freeWorlds());

/** A master with two I/O threads, and a client on each. Both have links to the followers. */
async function open() {
  const fixture = await Fixture.start(3, ONE_QUEUE, 2);
  const [master, follower] = await fixture.roles();
  const node = fixture.cluster.node(master);
  const statuses: string[] = [];
  let sent = 0;
  const onResponse = (bytes: Uint8Array): void =>
    void statuses.push(statusName(firstResponse(bytes).status));
  const clients = [0, 1].map(() => node.connect(onResponse));
  const increment = (client: number, key = 'n'): void =>
    clients[client]?.receive(
      requestFrame({ id: ++sent, opcode: OP_INCR, database: QUEUE.database, key }),
    );
  const waitFor = async (isDone: () => boolean): Promise<void> => {
    for (let ms = 0; ms < 10_000 && !isDone(); ms++) await fixture.cluster.sleep(1);
    expect(isDone()).toBe(true);
  };
  const { delegation, wakeups } = node.thread.progress as ReplicationProgress;
  const answered = (): Promise<void> => waitFor(() => statuses.length === sent);
  const rest = async (): Promise<void> => {
    await answered();
    await fixture.cluster.sleep(1_000);
  };
  const expectCopies = async (): Promise<void> => {
    await rest();
    expect(statuses).toEqual(new Array(sent).fill('OK'));
    expect(fixture.copiesOf('n')).toEqual(new Array(3).fill(`${sent}`));
    expect(await fixture.cluster.findInstability()).toBeUndefined();
  };
  for (const client of [0, 1, 0, 1]) {
    increment(client);
    await rest();
  }
  const parts = { fixture, node, follower, delegation, wakeups };
  return { ...parts, increment, waitFor, answered, rest, expectCopies };
}

it('the thread that ran a write sends it, and asks the main thread for no cut', async () => {
  const { delegation, wakeups, increment, waitFor, rest, expectCopies } = await open();
  const wake = vi.spyOn(wakeups, 'wakeReplicator');
  const senders = new Set<number | undefined>();
  for (const client of [0, 1, 0, 1]) {
    increment(client);
    await waitFor(() => delegation.isSending);
    senders.add(delegation.sender);
    await rest();
  }
  expect([...senders].sort()).toEqual([1, 2]);
  expect(wake).not.toHaveBeenCalledWith(true);
  await expectCopies();
});

it('the writes of two threads reach the followers in order', async () => {
  const { fixture, node, increment, expectCopies } = await open();
  node.durableDelaysMs.set(1, 30);
  for (let n = 0; n < 200; n++) {
    increment(fixture.world.random.below(2));
    await fixture.cluster.sleep(fixture.world.random.below(n % 20 === 0 ? 600 : 10));
  }
  await expectCopies();
});

it('a topology change waits for the entries under way, and unlinks no follower', async () => {
  const { fixture, node, follower, delegation, increment, waitFor, expectCopies } = await open();
  for (const lane of [1, 2]) node.durableDelaysMs.set(lane, 1_500);
  const claims = (): number[] => [0, 1].map((row) => delegation.claimOf(row));
  const before = claims();
  increment(0);
  await waitFor(() => delegation.isSending);
  const { cluster, view } = fixture.cluster.node(follower);
  cluster.metadata.propose({ kind: 'advance', version: view.topology?.version ?? 0 });
  await waitFor(() => delegation.isRecalled);
  expect(delegation.isSending).toBe(true);
  increment(1);
  await expectCopies();
  expect([delegation.isRecalled, claims()]).toEqual([false, before]);
});

it('a sender that hangs delays other threads briefly, and its late batch is void', async () => {
  const { fixture, node, delegation, increment, waitFor, answered, expectCopies } = await open();
  for (const lane of [1, 2]) node.durableDelaysMs.set(lane, 4_000);
  increment(0);
  await waitFor(() => delegation.isSending);
  node.durableDelaysMs.clear();
  const deaf = vi.spyOn(delegation.cutRequests, 'notify').mockImplementation(ignore);
  const startMs = fixture.world.nowMs;
  increment(1);
  await answered();
  expect(fixture.world.nowMs - startMs).toBeLessThan(2_500);
  deaf.mockRestore();
  for (let n = 0; n < 40; n++) {
    increment(1);
    await fixture.cluster.sleep(100);
  }
  increment(0);
  await expectCopies();
});

it('keeps one sender while the main thread keeps recalling a late one', async () => {
  const { fixture, node, delegation, wakeups, increment, expectCopies } = await open();
  const { random } = fixture.world;
  const pause = vi.spyOn(delegation.cutRequests, 'notify').mockImplementation(ignore);
  // Without wake-ups, one tick finds both the end of the sender's entries and new writes.
  const sleep = vi.spyOn(wakeups.wake, 'notify').mockImplementation(ignore);
  for (let n = 0; n < 150; n++) {
    for (const lane of [1, 2]) node.durableDelaysMs.set(lane, 200 + random.below(400));
    increment(random.below(2));
    await fixture.cluster.sleep(random.below(700));
  }
  for (const spy of [pause, sleep]) spy.mockRestore();
  await expectCopies();
});
