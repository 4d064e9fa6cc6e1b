import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test, vi } from 'vitest';
import type { PeerRpc } from '../../../src/admin/peerMethods.js';
import { SettingsAdmin } from '../../../src/admin/settingsAdmin.js';
import { GIB, MIB } from '../../../src/base/sizes.js';
import type { Flags } from '../../../src/config/layers.js';
import { configFromFlags } from '../../../src/config/load.js';
import { DYNAMIC_SETTINGS } from '../../../src/config/runningSettings.js';
import { withSavedSettings } from '../../../src/config/savedSettings.js';
import { getSetting } from '../../../src/config/settings.js';
import { saveSettings } from '../../../src/node/settingsFile.js';
import { ClusterView } from '../../../src/topology/view.js';
import { ManualTimers } from '../../support/manualTimers.js';
import { tempDir } from '../../support/tempDir.js';
import { firstTopology, member } from '../cluster/support/clusters.js';

const ORIGIN = { user: 'ann', address: '10.0.0.1' };
const BASE = { memory: '64mb', 'max-work': 5000 };

function start(flags: Flags = {}, view = new ClusterView(), rpc?: object) {
  const apply = vi.fn(async () => {});
  const log = { debug: vi.fn(), info: vi.fn(), warn: vi.fn(), error: vi.fn() };
  const writeAudit = vi.fn();
  const config = withSavedSettings(configFromFlags({ ...BASE, ...flags }));
  const { dataDir } = config;
  const save = dataDir === undefined ? undefined : saveSettings.bind(undefined, dataDir);
  const timers = new ManualTimers();
  const maxMemoryBytes = Math.max(config.memoryBytes, 3500 * MIB);
  const deps = { config, maxMemoryBytes, view, timers, log, writeAudit, apply, save };
  const admin = new SettingsAdmin(deps);
  admin.start(rpc as PeerRpc | undefined);
  const set = (settings: object) => admin.change({ settings }, ORIGIN);
  const describe = (name: string) => admin.current.describe().find((it) => it.name === name);
  const reload = (more: Flags) => admin.reload(() => configFromFlags({ ...BASE, ...more }));
  return { admin, timers, apply, log, writeAudit, set, describe, reload };
}

test('no dynamic setting is a secret, because changes are logged', () => {
  expect(DYNAMIC_SETTINGS.filter((name) => getSetting(name).secret)).toEqual([]);
});

test('a change is audited, shown with its origin, and undone by null', async () => {
  const { admin, set, describe, writeAudit } = start({ quota: '1=1mb' });
  await set({ 'max-work': '7000', quota: 'none' });
  expect([admin.current.config.maxWork, admin.current.config.quotas]).toEqual([7000, undefined]);
  const shown = { value: '7000', origin: 'run time', after_restart: '5000' };
  expect(describe('max-work')).toMatchObject(shown);
  const settings = { 'max-work': '7000', quota: '' };
  expect(writeAudit).toHaveBeenCalledWith(expect.objectContaining({ ...ORIGIN, settings }));
  await set({ 'max-work': null });
  expect(describe('max-work')).toMatchObject({ value: '5000', origin: 'flag --max-work' });
});

test.each([
  [{ 'log-levl': 'info' }, 'did you mean "log-level"'],
  [{ 'auth-token': 'hunter2' }, /^auth-token cannot change without a restart$/],
  [{ 'max-connections': 0 }, 'must be from 1 to'],
  [{ fsync: 'always' }, 'fsync always requires a data log'],
  [{ quota: '1=60mb' }, 'more than 60 % of memory'],
  [{ fsync: [] }, 'expected {"settings"'],
])('%j changes nothing, not even the valid setting beside it', async (settings, message) => {
  const { set, apply, describe } = start();
  await expect(set({ 'max-work': 7000, ...settings })).rejects.toThrow(message);
  expect([apply.mock.calls.length, describe('max-work')?.value]).toEqual([0, '5000']);
});

test('a data directory keeps a change over a restart, until it is reset', async () => {
  const flags = { dataDir: tempDir(), quota: '1=1mb', 'notify-keyspace-events': 'Ex' };
  const first = start(flags);
  const change = { 'max-work': 7000, quota: 'none', 'notify-keyspace-events': '', fsync: 'always' };
  expect((await first.set(change)).nodes).toMatchObject([{ saved: true }]);
  expect(first.admin.current.unsaved).toEqual({});
  const second = start(flags);
  expect(second.admin.current.describe()).toEqual(first.admin.current.describe());
  const shown = { value: '7000', origin: 'run time', configured: '5000' };
  expect(second.describe('max-work')).toMatchObject(shown);
  expect(second.log.warn).toHaveBeenCalledOnce();
  await second.set({ quota: null });
  expect(start(flags).admin.current.config).toMatchObject({ maxWork: 7000, quotas: [{}] });
  expect(() => start({ ...flags, 'on-disk-full': 'continue' })).toThrow(/json: fsync always/);
});

test('a change that cannot be saved is in effect, and says that a restart undoes it', async () => {
  const { admin, set, log } = start({ dataDir: join(tempDir(), 'missing') });
  expect((await set({ fsync: 'always' })).nodes).toMatchObject([{ saved: false }]);
  expect([admin.current.unsaved, log.error.mock.calls.length]).toEqual([{ fsync: 'always' }, 1]);
});

test.each(['', '[]', '{"policy": "lru"}', '{"fsync": "x"}'])('saved %j stops a start', (text) => {
  const dataDir = tempDir();
  writeFileSync(join(dataDir, 'settings.json'), text);
  expect(() => start({ dataDir })).toThrow('Correct that file, or delete it');
});

test('the queues get what a change of memory leaves, up to the memory limit', async () => {
  const flags = { 'memory-limit': '1gb', threads: 1 };
  const { admin, set } = start(flags);
  await set({ memory: '512mb' });
  expect(admin.current.config.budget).toEqual(
    configFromFlags({ ...flags, memory: '512mb' }).budget,
  );
  await expect(set({ memory: '1gb' })).rejects.toThrow(/limit of 1gb: at most 6\d\dmb/);
  const large = start({ ...flags, 'memory-limit': '6gb' });
  await expect(large.set({ memory: '6gb' })).rejects.toThrow(/limit of 6gb: at most 5\d{3}mb/);
});

test('memory grows as far as the store can, and to the requested size at a restart', async () => {
  const flags = { 'memory-limit': '8gb', threads: 1, dataDir: tempDir() };
  const { admin, set, describe } = start(flags);
  const reason = expect.stringMatching(/^memory is now 3500mb, .* restart it for 4gb$/);
  expect((await set({ memory: '4gb' })).nodes).toMatchObject([{ outcome: 'partial', reason }]);
  expect((await set({ 'max-work': 7000 })).nodes).toMatchObject([{ outcome: 'changed' }]);
  expect(admin.current.config.memoryBytes).toBe(3500 * MIB);
  expect(describe('memory')).toMatchObject({ value: '3500mb', after_restart: '4gb' });
  expect(start(flags).admin.current.config.memoryBytes).toBe(4 * GIB);
  expect((await set({ memory: '3500mb' })).nodes).toMatchObject([{ outcome: 'changed' }]);
  expect(start(flags).admin.current.config.memoryBytes).toBe(3500 * MIB);
});

test('without a data directory, the rest of the memory has to be configured', async () => {
  const flags = { 'memory-limit': '8gb', threads: 1 };
  const { admin, set, reload, log } = start(flags);
  expect((await set({ memory: '4gb' })).nodes[0]?.reason).toContain('with --memory 4gb');
  await set({ memory: null });
  await reload({ ...flags, memory: '4gb', 'max-work': 7000 });
  expect(admin.current.config).toMatchObject({ memoryBytes: 3500 * MIB, maxWork: 7000 });
  expect(log.warn).toHaveBeenCalledWith({ settings: ['memory'] }, expect.any(String));
});

test('the settings that must agree have the texts of release 0.2.0', () => {
  const { shared } = start({ quota: '1=1025kb,2=1.5mb', 'max-value': '1100kb' }).admin.current;
  expect(shared).toMatchObject({
    quota: '1=1049600b:evict,2=1.5mb:evict',
    'max-value': '1126400b',
  });
});

test('concurrent changes build on each other, but not on one that failed', async () => {
  const { admin, set, apply } = start();
  apply.mockRejectedValueOnce(new Error('no room'));
  const changes = [{ fsync: 'never' }, { 'max-work': 7000 }, { 'log-level': 'warn' }];
  const results = await Promise.allSettled(changes.map(set));
  expect(results.map(({ status }) => status)).toEqual(['rejected', 'fulfilled', 'fulfilled']);
  expect(admin.current.config).toMatchObject({
    fsync: 'everysec',
    maxWork: 7000,
    logLevel: 'warn',
  });
});

test('a reload keeps values from run time, and names those that need a restart', async () => {
  const { admin, set, reload, log, describe } = start();
  await set({ 'max-work': 7000 });
  await reload({ 'max-work': 9000, 'log-level': 'debug', policy: 'lru', 'auth-token': 'hunter2' });
  expect(admin.current.config).toMatchObject({
    maxWork: 7000,
    logLevel: 'debug',
    policy: 's3fifo',
  });
  expect(log.warn.mock.calls).toEqual([
    [{ settings: ['policy', 'auth-token'] }, 'changed settings need a restart'],
    [{ settings: ['max-work'] }, 'settings that were set at run time keep their values'],
  ]);
  expect(describe('auth-token')).toMatchObject({ value: '', after_restart: '********' });
  await set({ 'max-work': null });
  expect(admin.current.config.maxWork).toBe(9000);
});

test.each<[string, Flags]>([
  ['is invalid', { policy: 'none' }],
  ['fits only after a restart', { dataDir: 'data', fsync: 'always' }],
  ['has lost its memory', { memory: undefined }],
])('a reload that %s changes nothing', async (_, flags) => {
  const { admin, reload, log } = start();
  const before = admin.current;
  await reload({ 'log-level': 'debug', ...flags });
  expect(admin.current).toBe(before);
  expect(log.error).toHaveBeenCalledOnce();
});

test.each<[Flags, Flags]>([
  [{ consistency: 'quorum' }, { consistency: 'one' }],
  [{ fsync: 'never' }, { fsync: 'everysec' }],
  [{ quota: '1=1mb:noeviction' }, { quota: 'none' }],
])('a reload drops %j only if the default is written out', async (flags, explicit) => {
  const { admin, reload, log, apply } = start(flags);
  await reload({});
  expect([apply.mock.calls.length, log.error.mock.calls.length]).toEqual([0, 1]);
  await reload(explicit);
  // A setting that is off is shown without a value.
  const settings = 'quota' in explicit ? { quota: '' } : explicit;
  expect(log.info).toHaveBeenCalledWith({ settings }, 'configuration reloaded');
  await reload({});
  expect([log.error.mock.calls.length, admin.current.unsaved]).toEqual([1, {}]);
});

/** That of `a` in a cluster of five, of which `e` is down. */
function clusterView(): ClusterView {
  const members = [...'abcde'].map((id) => member(id));
  const view = new ClusterView();
  view.identify('a', members[0]?.instanceId);
  view.setTopology(firstTopology(members));
  view.setDown(['e']);
  return view;
}

test('a node warns once of each peer that has a safety setting which it lacks', async () => {
  const peer = start();
  await peer.set({ consistency: 'quorum', fsync: 'never', 'max-work': 7000 });
  const call = async (id: string) => ('be'.includes(id) ? peer.admin.current.unconfigured : {});
  const view = clusterView();
  const { log } = start({ fsync: 'never' }, view, { serve: vi.fn(), call });
  view.setDown([]);
  await expect
    .poll(() => log.warn.mock.calls.map(([fields]) => fields))
    .toEqual([...'be'].map((peer) => ({ peer, settings: { consistency: 'quorum' } })));
});

test('a node asks a peer again whose link was not up yet', async () => {
  const call = vi.fn(async (): Promise<object | undefined> => undefined);
  const { timers, describe } = start({}, clusterView(), { serve: vi.fn(), call });
  await Promise.resolve();
  call.mockResolvedValue({ quota: '1=30mb' });
  await expect
    .poll(() => {
      timers.advance(1000);
      return describe('quota')?.value;
    })
    .toBe('1=30mb');
});

test.each<[string, Flags, string, number]>([
  ['adopts them if it has none', {}, '1=30mb:noeviction', 0],
  ['keeps its own', { quota: '2=1mb' }, '2=1mb', 1],
  ['warns if they do not fit', { memory: '32mb' }, '', 1],
])('a node whose peer has quotas from run time %s', async (_, flags, quota, warnings) => {
  const call = async (id: string) => (id === 'b' ? { quota: '1=30mb:noeviction' } : {});
  const { log, describe } = start(flags, clusterView(), { serve: vi.fn(), call });
  await expect.poll(() => log.info.mock.calls.length + log.warn.mock.calls.length).toBe(1);
  expect([describe('quota')?.value, log.warn.mock.calls.length]).toEqual([quota, warnings]);
});

test.each([
  ['quota', '1=1mb', '1=1mb,2=1mb', '1=1mb,2=1mb'],
  ['quota', '1=1mb', '1=2mb', '1=1mb'],
  ['notify-keyspace-events', 'xE', 'AE', 'AE'],
  ['notify-keyspace-events', 'AE', 'xE', 'AE'],
])('a saved %s of %s beside a peer with %s becomes %s', async (name, own, theirs, expected) => {
  const dataDir = tempDir();
  await start({ dataDir }).set({ [name]: own });
  const call = async (id: string) => (id === 'b' ? { [name]: theirs } : {});
  const { describe, reload } = start({ dataDir }, clusterView(), { serve: vi.fn(), call });
  await new Promise(setImmediate);
  // A reload waits for the updates before it.
  await reload({ dataDir });
  expect(describe(name)?.value).toBe(expected);
});

test('a change for all nodes gives each outcome, and does not ask one that is down', async () => {
  const responses: Record<string, object> = { b: { refusal: '' }, c: { refusal: 'no room' } };
  const call = vi.fn(async (id: string) => responses[id]);
  const { admin, set } = start({}, clusterView(), { serve: vi.fn(), call });
  call.mockClear();
  const { nodes } = await set({ 'max-work': 7000 });
  const outcomes = nodes.map(({ node, outcome }) => `${node} ${outcome}`);
  expect(outcomes).toEqual(['a changed', 'b changed', 'c refused', 'd unknown', 'e down']);
  expect(call.mock.calls.map(([id]) => id)).toEqual(['b', 'c', 'd']);
  const only = (node: string) => admin.change({ settings: { fsync: 'never' }, node }, ORIGIN);
  await expect(only('c')).rejects.toThrow('no room');
  await expect(only('x')).rejects.toThrow('x is not a member');
  expect(admin.current.config.fsync).toBe('everysec');
});
