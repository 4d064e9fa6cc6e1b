import { MessageChannel, receiveMessageOnPort } from 'node:worker_threads';
import { describe, expect, test } from 'vitest';
import { Arena, type ArenaHandle } from '../../../src/store/arena.js';
import { LaneTrap, MORE } from '../../../src/store/lane.js';
import { MIB, Rig } from '../../support/rig.js';
import { encodeFrame, OP } from '../../support/wire.js';

describe('an arena', () => {
  test('shares its data through a handle posted to another thread', () => {
    const rig = new Rig({ lanes: 2 });
    rig.set('key', 'value');
    const { port1, port2 } = new MessageChannel();
    port1.postMessage(rig.arena.handle);
    const received = receiveMessageOnPort(port2)?.message as ArenaHandle;
    port1.close();
    expect(received.memory.buffer).not.toBe(rig.arena.handle.memory.buffer);
    const attached = new Rig({}, 1, Arena.attach(received));
    expect(attached.get('key')).toBe('value');
    attached.set('key', 'changed');
    expect(rig.get('key')).toBe('changed');
    expect(attached.arena.stats()).toEqual(rig.arena.stats());
  });

  test('is isolated from other arenas', () => {
    const rigs = [new Rig(), new Rig(), new Rig()];
    rigs.forEach((rig, index) => {
      rig.set('key', `of ${index}`);
    });
    rigs.forEach((rig, index) => {
      expect(rig.get('key')).toBe(`of ${index}`);
    });
  });

  test('rejects invalid lane numbers and hash key lengths', () => {
    const rig = new Rig({ lanes: 2 });
    for (const lane of [-1, 2, 0.5, Number.NaN]) {
      expect(() => rig.arena.openLane(lane)).toThrow(/lane .* is out of range/);
    }
    const options = { memoryBytes: 16 * MIB, lanes: 1, hashKey: new Uint8Array(15) };
    expect(() => Arena.create(options)).toThrow(/16 bytes, got 15/);
  });

  test('works at offsets above 2 GiB', () => {
    const rig = new Rig({ memoryBytes: 3 * 1024 * MIB, build: 'release' });
    expect(rig.set('key', 'value').status).toBe(0);
    expect(rig.get('key')).toBe('value');
    expect(rig.lane.next()).toBe(false);
    const { memory, segments } = rig.arena.stats();
    expect(memory.storeBytes).toBe(3 * 1024 * MIB);
    expect(segments.free).toBeLessThan(segments.total);
  });

  test('returns unexecuted frames at offsets above 2 GiB', () => {
    const rig = new Rig({ memoryBytes: 3 * 1024 * MIB, build: 'release' });
    const { lane, permissions, nowMs } = rig;
    rig.set('large', 'x'.repeat(300_000));
    const frames = Array.from({ length: 8 }, (_, id) =>
      encodeFrame([{ op: OP.GET, id, key: 'large' }]),
    );
    for (const frame of frames) expect(lane.push(1, permissions, nowMs, frame)).toBe(true);
    expect(lane.execute(nowMs)).toBe(MORE);
    const rest = lane.takeUnexecuted(nowMs);
    expect(rest.length).toBeGreaterThan(1);
    expect(rest.map(({ bytes }) => bytes)).toEqual(frames.slice(-rest.length));
  });
});

describe('a lane', () => {
  test('tracks queued and free inbox bytes', () => {
    const { firstLane: lane, permissions, nowMs } = new Rig();
    expect(lane.queuedBytes).toBe(0);
    const frame = encodeFrame([{ op: OP.PING, value: 'x' }]);
    const freeBytes = lane.freeBytes;
    expect(lane.push(1, permissions, nowMs, frame)).toBe(true);
    expect(lane.queuedBytes).toBe(16 + 24);
    expect(lane.freeBytes).toBe(freeBytes - 40);
    expect(lane.push(1, permissions, nowMs, new Uint8Array(lane.freeBytes + 1))).toBe(false);
    expect(lane.queuedBytes).toBe(40);
  });

  test('has no message before execute or after the last one', () => {
    const { firstLane: lane, permissions, nowMs } = new Rig();
    expect(lane.next()).toBe(false);
    lane.push(3, permissions, nowMs, encodeFrame([{ op: OP.PING, value: 'x' }]));
    expect(lane.execute(nowMs)).toBe(0);
    expect(lane.next()).toBe(true);
    expect(lane.messageConnection).toBe(3);
    expect(lane.closeCode).toBe(0);
    expect(lane.message().length).toBe(lane.messageLength);
    expect(lane.memory.subarray(lane.messageAt).byteOffset).toBe(lane.messageAt);
    expect(lane.next()).toBe(false);
    expect(lane.takePending()).toBeUndefined();
  });

  test('executes nothing when nothing is queued', () => {
    const { lane, nowMs } = new Rig();
    expect(lane.execute(nowMs)).toBe(0);
    expect(lane.next()).toBe(false);
  });

  test('traps on corrupt memory and stays unusable', () => {
    const rig = new Rig();
    rig.set('key', 'value');
    rig.lane.memory.fill(0xff, 65_536, 4 * MIB);
    expect(() => rig.get('key')).toThrow(LaneTrap);
    expect(rig.lane.next()).toBe(false);
    expect(() => rig.lane.execute(rig.nowMs)).toThrow(/the core trapped on lane 0/);
    expect(() => rig.lane.sweep(rig.nowMs, 1)).toThrow(LaneTrap);
    expect(() => rig.lane.recoverLane(0, rig.nowMs)).toThrow(LaneTrap);
  });
});
