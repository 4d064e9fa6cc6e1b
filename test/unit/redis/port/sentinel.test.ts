import { describe, expect, it } from 'vitest';
import { storedKey } from '../../../../src/base/databases.js';
import type { Message } from '../../../../src/protocol/pubsub.js';
import type { Reply } from '../../../../src/protocol/resp/reply.js';
import { encodeReply } from '../../../../src/protocol/resp/replyWriter.js';
import { announceSwitches, mastersOf } from '../../../../src/redis/port/admin/sentinel.js';
import { SENTINEL_COMMANDS } from '../../../../src/redis/port/admin/sentinelCommands.js';
import type { RespClient } from '../../../../src/redis/port/serverCommand.js';
import { CLIENT } from '../../../../src/security/principal.js';
import type { ProtocolHost } from '../../../../src/server/ports/protocolServer.js';
import { applyChange } from '../../../../src/topology/change.js';
import { NORMAL_STATE } from '../../../../src/topology/masters.js';
import type { Topology } from '../../../../src/topology/topology.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { firstTopology, member } from '../../cluster/support/clusters.js';

const IDS = ['a', 'b', 'c'];

/** The view of the last of the owners of database 2. A node's host is its name. */
function start(ids = IDS) {
  const unsharded = 1 << 2;
  const first = firstTopology(ids.map((id) => member(id, { clientAddress: `${id}:1` })));
  const view = new ClusterView();
  view.setTopology({ ...first, target: { ...first.target, unsharded } });
  const owners = view.route(storedKey(2, Buffer.from('any'))).map(({ id }) => id);
  const [master = '', other = ''] = owners;
  const self = owners.at(-1) ?? '';
  view.identify(self);
  view.setRespPorts(new Map(ids.map((id) => [id, { plain: 6379 }])));
  const events: string[] = [];
  const send = ({ channel, payload }: Message) => events.push(`${channel} ${payload}`);
  const names = { channel: new Set(['+switch-master']), pattern: new Set(['+slave', '*']) };
  const subscriptions = {
    subscribers: [{ principal: () => CLIENT, send }],
    of: (_: unknown, kind: keyof typeof names) => names[kind],
  };
  const router: { notReadyReason?: { code: string } } = {};
  const timers = new ManualTimers();
  const thread = {
    view,
    router,
    timers,
    limits: {},
    pubSub: { subscriptions },
    progress: { peers: { isRecovering: () => false } },
    guard: (task: () => void) => task(),
  } as unknown as ProtocolHost;
  const hosts = () => [...mastersOf(thread).values()].map((node) => node?.host);
  const setDemoted = (id: string, demoted: boolean): void =>
    view.setTopology(applyChange(view.topology as Topology, { kind: 'setDemoted', id, demoted }));
  /** The events that follow from a change of the view. */
  const eventsAfter = (change: () => void): string[] => {
    change();
    timers.runUntilIdle();
    return events.splice(0);
  };
  return { thread, view, router, eventsAfter, setDemoted, hosts, master, other, self };
}

function call(thread: ProtocolHost, line: string, kind = 'port'): string {
  const words = `sentinel ${line}`.split(' ');
  const socket = { localAddress: '::ffff:10.0.0.1', localPort: 7 };
  const client = { host: { thread, kind }, socket } as RespClient;
  const row = SENTINEL_COMMANDS.find(({ name }) => name === `sentinel|${words[1]}`);
  const reply = row?.run(
    client,
    words.map((word) => Buffer.from(word)),
  ) as Reply;
  return `${Buffer.from(encodeReply(reply, 2))}`.replace(/\r\n(\$\d+\r\n)?/g, ' ').trim();
}

it('names itself, and the master of an unsharded database, in the replies of Sentinel', () => {
  const { thread, master, self } = start();
  expect(call(thread, 'get-master-addr-by-name orlop')).toBe(`*2 ${self} 6379`);
  expect(call(thread, 'get-master-addr-by-name orlop-db2')).toBe(`*2 ${master} 6379`);
  expect(call(thread, 'get-master-addr-by-name orlop-db3')).toBe('*-1');
  expect(call(thread, 'masters')).toMatch(/^\*2 .* name orlop .* name orlop-db2 /);
  expect(call(thread, 'master orlop')).toMatch(/flags master .* num-other-sentinels 2 quorum 2$/);
  expect(call(thread, 'sentinels orlop')).toMatch(/^\*2 .* flags sentinel$/);
  expect(call(thread, 'replicas orlop')).toBe('*0');
  for (const name of ['master', 'sentinels', 'slaves'])
    expect(() => call(thread, `${name} other`)).toThrow('No such master with that name');
  expect(() => call(thread, 'masters', 'clusterPort')).toThrow('plain Redis port');
});

it('names the address of the connection on a standalone node', () => {
  const thread = {
    ...start().thread,
    limits: { ...start().thread.limits, unsharded: 1 << 2 },
    view: new ClusterView(),
    progress: undefined,
  };
  expect(call(thread, 'get-master-addr-by-name orlop-db2')).toBe('*2 10.0.0.1 7');
});

it('passes over nodes that are not ready, are stopping or have no plain port', () => {
  const { view, router, hosts, master, other, self } = start();
  view.confirm();
  view.setMasterState({ ...NORMAL_STATE, stopping: [master] }, 1);
  view.setRespPorts(new Map(view.respPorts).set(master, { cluster: 6380 }));
  expect(hosts()).toEqual([self, self]);
  router.notReadyReason = { code: 'RECOVERING' };
  expect(hosts()).toEqual([other, other]);
  view.setRespPorts(new Map(view.respPorts).set(other, { cluster: 6380 }));
  expect(hosts()).toEqual([undefined, undefined]);
});

// Predis 1.1 and 3.6 take a null for a name that does not exist, and ask no other sentinel. After
// IDONTKNOW they do. redis-py 7.4 uses MASTERS, and passes any error of it to the application.
it.each<[string, (node: ReturnType<typeof start>) => void]>([
  ['in a minority', ({ view, master, other }) => view.setDown([master, other])],
  ['without a topology', ({ thread }) => Object.assign(thread, { view: new ClusterView() })],
])('replies IDONTKNOW %s, and a null only for a name that cannot exist', (_, change) => {
  const node = start();
  change(node);
  for (const subcommand of ['get-master-addr-by-name', 'master', 'sentinels', 'replicas', 'slaves'])
    for (const name of ['orlop', 'orlop-db2', 'orlop-db3'])
      expect(() => call(node.thread, `${subcommand} ${name}`)).toThrow(/^IDONTKNOW /);
  for (const name of ['other', 'orlop-db16'])
    expect(call(node.thread, `get-master-addr-by-name ${name}`)).toBe('*-1');
  expect(call(node.thread, 'masters')).toBe('*0');
});

it('does not name the master of a database from the topology that it has restarted with', () => {
  const { thread, view, router, master } = start();
  router.notReadyReason = { code: 'RECOVERING' };
  expect(() => call(thread, 'get-master-addr-by-name orlop-db2')).toThrow(/^IDONTKNOW /);
  view.confirm();
  expect(call(thread, 'get-master-addr-by-name orlop-db2')).toBe(`*2 ${master} 6379`);
});

it('names itself in a minority that continues without the others', () => {
  const { view, router, hosts, master, other, self } = start();
  view.setDown([master, other]);
  router.notReadyReason = { code: 'NO_MAJORITY' };
  view.setMasterState({ ...NORMAL_STATE, bypassed: [master, other] }, 1);
  expect(hosts()).toEqual([self, self]);
});

// go-redis 9.22 closes the connections in use at each +switch-master, and repeats their commands.
describe('one change of the master is one +switch-master', () => {
  const switched = (name: string, from: string, to: string) => [
    `+switch-master ${name} ${from} 6379 ${to} 6379`,
    `+slave slave ${from}:6379 ${from} 6379 @ ${name} ${to} 6379`,
  ];
  const listen = (ids?: string[]) => {
    const node = start(ids);
    expect(node.eventsAfter(() => announceSwitches(node.thread))).toEqual([]);
    return node;
  };

  it('when it stops and returns', () => {
    const { view, eventsAfter, setDemoted, master, other, self } = listen();
    const stopping = { ...NORMAL_STATE, stopping: [master] };
    expect(eventsAfter(() => view.setMasterState(stopping, 1))).toEqual([]);
    expect(eventsAfter(() => setDemoted(master, true))).toEqual(
      switched('orlop-db2', master, other),
    );
    expect(eventsAfter(() => view.setDown([master]))).toEqual(switched('orlop', master, self));
    expect(eventsAfter(() => view.setMasterState(NORMAL_STATE, 2))).toEqual([]);
    expect(eventsAfter(() => view.setDown([]))).toEqual([]);
    expect(eventsAfter(() => setDemoted(master, false))).toEqual(
      switched('orlop-db2', other, master),
    );
  });

  it('when it dies, and no node is named until it has a successor', () => {
    const { view, eventsAfter, setDemoted, hosts, master, other, self } = listen();
    expect(eventsAfter(() => view.setDown([master]))).toEqual([]);
    expect(hosts()).toEqual([self, undefined]);
    expect(eventsAfter(() => setDemoted(master, true))).toEqual([
      ...switched('orlop', master, self),
      ...switched('orlop-db2', master, other),
    ]);
    expect(eventsAfter(() => view.confirm())).toEqual([]);
  });

  it('when it dies as one of two nodes, which cannot demote it', () => {
    const { view, eventsAfter, master, self } = listen(['a', 'b']);
    expect(eventsAfter(() => view.setDown([master]))).toEqual([
      ...switched('orlop', master, self),
      ...switched('orlop-db2', master, self),
    ]);
    expect(eventsAfter(() => view.setDown([]))).toEqual(switched('orlop-db2', self, master));
  });

  it('and a node that is cut off and returns sends none', () => {
    const { view, eventsAfter, master, other } = listen();
    for (const down of [[master], [master, other], [other], []])
      expect(eventsAfter(() => view.setDown(down))).toEqual([]);
  });
});
