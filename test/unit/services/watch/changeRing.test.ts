import { expect, test } from 'vitest';
import { CHANGE_HEADER_BYTES, CHANGE_SET, ChangeReader } from '../../../../src/protocol/changes.js';
import { MAX_KEY_BYTES } from '../../../../src/protocol/wire.js';
import { ChangeRing } from '../../../../src/services/watch/changeRing.js';

function versionsFrom(ring: ChangeRing, start: number): number[] | undefined {
  const versions: number[] = [];
  for (let position = start; position < ring.head; ) {
    const span = ring.read(position);
    if (span === undefined) return undefined;
    for (const change = new ChangeReader(span.changes); change.next(); ) {
      const version = Number(change.version());
      expect([change.key().at(0), change.key().at(-1)]).toEqual([version, version]);
      versions.push(version);
    }
    position = span.end;
  }
  return versions;
}

test('a position yields exactly the later changes, until it is overwritten', () => {
  const writer = ChangeRing.create(3);
  const reader = new ChangeRing(writer.buffer);
  // The first two would fill a block exactly.
  const sizes = [MAX_KEY_BYTES, 65_537 - 2 * CHANGE_HEADER_BYTES, 1, 40_000, 7];
  const positions: number[] = [];
  for (let n = 0; n < 20; n++) {
    positions.push(reader.head);
    writer.append(CHANGE_SET, BigInt(n), new Uint8Array(sizes[n % sizes.length] ?? 0).fill(n));
    writer.publish();
    for (const [first, position] of positions.entries()) {
      const versions = versionsFrom(reader, position);
      expect(reader.isValid(position)).toBe(versions !== undefined);
      if (versions === undefined) expect(n - first).toBeGreaterThan(2);
      else expect(versions).toEqual([...positions.keys()].slice(first));
    }
  }
  expect(reader.read(0)).toBeUndefined();
});

test('only positions between published changes are valid', () => {
  const ring = ChangeRing.create(2);
  // These keys could be parsed as changes themselves.
  for (const _ of [1, 2]) ring.append(CHANGE_SET, 0n, new Uint8Array(CHANGE_HEADER_BYTES));
  ring.publish();
  ring.append(CHANGE_SET, 0n, new Uint8Array(1));
  expect([...Array(100).keys()].filter((position) => ring.isValid(position))).toEqual([0, 22, 44]);
});
