import { expect, it } from 'vitest';
import { storedKey } from '../../../../src/base/databases.js';
import type { Message } from '../../../../src/protocol/pubsub.js';
import type { Reply } from '../../../../src/protocol/resp/reply.js';
import { encodeReply } from '../../../../src/protocol/resp/replyWriter.js';
import { announceSwitches, mastersOf } from '../../../../src/redis/port/admin/sentinel.js';
import { SENTINEL_COMMANDS } from '../../../../src/redis/port/admin/sentinelCommands.js';
import type { RespClient } from '../../../../src/redis/port/serverCommand.js';
import { CLIENT } from '../../../../src/security/principal.js';
import type { ProtocolHost } from '../../../../src/server/ports/protocolServer.js';
import { NORMAL_STATE } from '../../../../src/topology/masters.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { firstTopology, member } from '../../cluster/support/clusters.js';

const IDS = ['a', 'b', 'c'];

/** The view of the last of the three owners of database 2. A node's host is its name. */
function start() {
  const unsharded = 1 << 2;
  const first = firstTopology(IDS.map((id) => member(id, { clientAddress: `${id}:1` })));
  const view = new ClusterView();
  view.setTopology({ ...first, target: { ...first.target, unsharded } });
  const owners = view.route(storedKey(2, Buffer.from('any'))).map(({ id }) => id);
  const [master = '', other = '', self = ''] = owners;
  view.identify(self);
  view.setRespPorts(new Map(IDS.map((id) => [id, { plain: 6379 }])));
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
    progress: { isPeerRecovering: () => false },
    guard: (task: () => void) => task(),
  } as unknown as ProtocolHost;
  const hosts = () => [...mastersOf(thread).values()].map(({ host }) => host);
  return { thread, view, router, timers, events, hosts, master, other, self };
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
  view.setMasterState({ ...NORMAL_STATE, stopping: [master] }, 1);
  expect(hosts()).toEqual([self, self]);
  router.notReadyReason = { code: 'RECOVERING' };
  expect(hosts()).toEqual([other, other]);
  view.setRespPorts(new Map(view.respPorts).set(other, { cluster: 6380 }));
  expect(hosts()).toEqual([]);
});

it('names no node in a minority, unless that continues without the others', () => {
  const { view, router, hosts, master, other, self } = start();
  view.setDown([master, other]);
  router.notReadyReason = { code: 'NO_MAJORITY' };
  expect(hosts()).toEqual([]);
  view.setMasterState({ ...NORMAL_STATE, bypassed: [master, other] }, 1);
  expect(hosts()).toEqual([self, self]);
});

it('announces a failed node, and each new master of a database', () => {
  const { thread, view, timers, events, master, self } = start();
  const switched = (name: string, from: string, to: string) => [
    `+switch-master ${name} ${from} 6379 ${to} 6379`,
    `+slave slave ${from}:6379 ${from} 6379 @ ${name} ${to} 6379`,
  ];
  const eventsWithDown = (...ids: string[]): string[] => {
    view.setDown(ids);
    timers.runUntilIdle();
    return events.splice(0);
  };
  announceSwitches(thread);
  expect(eventsWithDown()).toEqual([]);
  expect(eventsWithDown(master)).toEqual([
    ...switched('orlop', master, self),
    ...switched('orlop-db2', master, self),
  ]);
  expect(eventsWithDown()).toEqual(switched('orlop-db2', self, master));
});
