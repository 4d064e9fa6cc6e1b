import { expect, test } from 'vitest';
import { describeBuilds } from '../../support/builds.js';
import { FLAG, STATUS, textOf } from '../../support/wire.js';

describeBuilds('delete', (open) => {
  test('removes an existing key and returns NOT_FOUND for a missing one', () => {
    const rig = open();
    rig.set('key', 'value');
    expect(rig.delete('key').status).toBe(STATUS.OK);
    expect(rig.get('key')).toBeUndefined();
    expect(rig.delete('key').status).toBe(STATUS.NOT_FOUND);
    expect(rig.arena.stats()).toMatchObject({ items: 0, itemBytes: 0 });
  });

  test('treats an expired item as absent', () => {
    const rig = open();
    rig.set('key', 'value', { ttlMs: 10 });
    rig.nowMs += 10;
    expect(rig.delete('key').status).toBe(STATUS.NOT_FOUND);
  });

  test('returns the old value with RETURN_OLD', () => {
    const rig = open();
    rig.set('key', 'value', { encoding: 2 });
    const response = rig.delete('key', { flags: FLAG.RETURN_OLD });
    expect(response).toMatchObject({ status: STATUS.OK, encoding: 2 });
    expect(textOf(response.value)).toBe('value');
    expect(rig.delete('key', { flags: FLAG.RETURN_OLD }).value).toBeUndefined();
  });

  test('with a version removes only that version', () => {
    const rig = open();
    const { version = 0n } = rig.set('key', 'value');
    const rejected = rig.delete('key', { version: version + 1n });
    expect(rejected).toMatchObject({ status: STATUS.VERSION_MISMATCH, version });
    expect(rig.get('key')).toBe('value');
    expect(rig.delete('key', { version }).status).toBe(STATUS.OK);
    expect(rig.delete('key', { version }).status).toBe(STATUS.NOT_FOUND);
  });

  test('does not affect other keys in the same bucket', () => {
    const rig = open();
    const keys = Array.from({ length: 3000 }, (_, index) => `key ${index}`);
    for (const key of keys) rig.set(key, `value of ${key}`);
    const deleted = keys.filter((_, index) => index % 3 === 0);
    for (const key of deleted) expect(rig.delete(key).status).toBe(STATUS.OK);
    keys.forEach((key, index) => {
      expect(rig.get(key)).toBe(index % 3 === 0 ? undefined : `value of ${key}`);
    });
    expect(rig.arena.stats().items).toBe(2000);
  });
});
