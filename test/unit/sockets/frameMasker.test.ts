import { randomBytes } from 'node:crypto';
import { expect, it } from 'vitest';
import { systemRandom } from '../../../src/base/random.js';
import { FrameMasker } from '../../../src/sockets/frameMasker.js';

const masker = new FrameMasker();

it.each([
  [0, '8280'],
  [1, '8281'],
  [125, '82fd'],
  [126, '82fe007e'],
  [65_535, '82feffff'],
  [65_536, '82ff0000000000010000'],
  [65_539, '82ff0000000000010003'],
])('frames and masks %i bytes as RFC 6455, section 5.2, says', (length, header) => {
  const payload = randomBytes(length);
  const frame = masker.frame(payload, systemRandom);
  const maskAt = header.length / 2;
  expect(frame.toString('hex', 0, maskAt)).toBe(header);
  const unmask = (byte: number, n: number): number => byte ^ frame.readUInt8(maskAt + (n % 4));
  expect(payload.equals(frame.subarray(maskAt + 4).map(unmask))).toBe(true);
});

it('chooses a new mask for each frame', () => {
  const masks = Array.from({ length: 5000 }, () =>
    masker.frame(Uint8Array.of(0), systemRandom).readUInt32BE(2),
  );
  expect(new Set(masks).size).toBeGreaterThan(4990);
});

it('reuses its buffer', () => {
  const first = masker.frame(Uint8Array.of(1), systemRandom);
  expect(masker.frame(Uint8Array.of(2), systemRandom).byteOffset).toBe(first.byteOffset);
});
