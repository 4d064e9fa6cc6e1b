import { describe, expect, it } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { proofOf } from '../../../../src/cluster/transport/keyProofs.js';
import { LinkKeyring } from '../../../../src/cluster/transport/linkKeyring.js';
import { bytesOf, dataOf, hex, type Vector, vectorsOf } from '../../protocol/support/vectors.js';

const [KEY, OTHER] = [seededRandom(1).bytes(32), seededRandom(2).bytes(32)];

describe('LinkKeyring', () => {
  it('holds one to eight keys', () => {
    expect(() => new LinkKeyring([], 'c')).toThrow(RangeError);
    expect(
      () =>
        new LinkKeyring(
          Array.from({ length: 9 }, () => KEY),
          'c',
        ),
    ).toThrow(RangeError);
  });

  it('notifies listeners until they unsubscribe', () => {
    const keys = new LinkKeyring([KEY], 'c');
    let notifications = 0;
    const unsubscribe = keys.onChange(() => notifications++);
    keys.replace([OTHER]);
    unsubscribe();
    keys.replace([KEY]);
    expect(notifications).toBe(1);
    expect(keys.all.map(hex)).toEqual([hex(KEY)]);
  });

  it('copies keys into their own buffers', () => {
    const small = Buffer.from(hex(KEY).replaceAll(' ', ''), 'hex');
    const [own] = new LinkKeyring([small], 'c').all;
    small.fill(0);
    expect(hex(own ?? small)).toBe(hex(KEY));
    expect(own?.buffer.byteLength).toBe(32);
  });

  it('derives distinct keys per purpose, key and cluster', () => {
    const all = ['c', 'd']
      .flatMap((cluster) => new LinkKeyring([KEY, OTHER], cluster).derived)
      .flatMap(({ identity, psk, proofKey }) => [identity, hex(psk), hex(proofKey)]);
    expect(new Set([...all, hex(KEY), hex(OTHER)]).size).toBe(14);
  });

  it('matches the documented vector', () => {
    const [vector] = vectorsOf('link-encryption') as [Vector];
    const text = (name: string): string => Buffer.from(dataOf(vector, name)).toString();
    const { primary } = new LinkKeyring([bytesOf(vector, 'key')], text('cluster'));
    expect(primary.identity).toBe(text('identity'));
    expect(hex(primary.psk)).toBe(hex(bytesOf(vector, 'psk')));
    for (const role of ['initiator', 'responder'] as const) {
      const proof = proofOf(primary, role, bytesOf(vector, 'binding'));
      expect(hex(proof)).toBe(hex(bytesOf(vector, `${role}Proof`)));
    }
  });
});
