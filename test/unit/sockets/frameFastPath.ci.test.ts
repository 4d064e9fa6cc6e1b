/** Frames are encoded by `ws`, so the masking and the lengths are checked independently. */
import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import * as ws from 'ws';
import {
  FRAGMENT_BYTES,
  FrameFastPath,
  MIN_FRAGMENT_BYTES,
} from '../../../src/sockets/frameFastPath.js';
import { checkProperty } from '../../support/seed.js';

const FILE = 'test/unit/sockets/frameFastPath.ci.test.ts';
const MAX_PAYLOAD_BYTES = 66_000;
const [CONTINUATION, TEXT, BINARY, PING, PONG] = [0, 1, 2, 9, 10];
const { Sender } = ws as unknown as { Sender: { frame(data: Buffer, options: object): Buffer[] } };

/** The rare values end the fast path, which most frames should reach. */
const mostly = <T>(common: T[], rare: T[]): fc.Arbitrary<T> =>
  fc.oneof({ weight: 24, arbitrary: fc.constantFrom(...common) }, fc.constantFrom(...rare));

const frames = fc.record({
  opcode: mostly([BINARY, BINARY, BINARY, BINARY, PING, PONG], [CONTINUATION, TEXT]),
  fin: mostly([true], [false]),
  hasValidMask: mostly([true], [false]),
  rsv1: mostly([false], [true]),
  key: fc.oneof(fc.constant(0), fc.nat(2 ** 32 - 1)),
  length: fc.oneof(
    { weight: 8, arbitrary: fc.nat(300) },
    fc.constantFrom(0, 125, 126, 65_535, 65_536, MAX_PAYLOAD_BYTES, MAX_PAYLOAD_BYTES + 1),
  ),
});
type Frame = typeof frames extends fc.Arbitrary<infer T> ? T : never;

/** Messages and other bytes in order. Adjacent other bytes are joined. */
class Transcript {
  readonly entries: { isMessage: boolean; text: string }[] = [];

  onMessage(payload: Uint8Array): void {
    // The pipeline keeps frames with `slice`, which must copy.
    expect(Buffer.isBuffer(payload)).toBe(false);
    this.entries.push({ isMessage: true, text: Buffer.from(payload).toString('latin1') });
  }

  onOtherBytes(bytes: Uint8Array): void {
    const text = Buffer.from(bytes).toString('latin1');
    const last = this.entries.at(-1);
    if (last?.isMessage === false) last.text += text;
    else this.entries.push({ isMessage: false, text });
  }
}

function encode(list: readonly Frame[], isMasked: boolean): { wire: Buffer; expected: Transcript } {
  const expected = new Transcript();
  let isFastPath = true;
  const encoded = list.map((frame, n) => {
    const payload = Buffer.alloc(frame.length, `payload number ${n}`);
    const generateMask = (mask: Buffer): number => mask.writeUInt32LE(frame.key);
    const mask = frame.hasValidMask === isMasked;
    const options = { ...frame, mask, readOnly: true, generateMask, maskBuffer: Buffer.alloc(4) };
    const bytes = Buffer.concat(Sender.frame(payload, options));
    const isMessage = frame.opcode === BINARY && frame.length <= MAX_PAYLOAD_BYTES;
    const isPingOrPong = frame.opcode >= PING && frame.length <= 125;
    isFastPath &&= frame.fin && frame.hasValidMask && !frame.rsv1 && (isMessage || isPingOrPong);
    if (isFastPath && isMessage) expected.onMessage(new Uint8Array(payload));
    else expected.onOtherBytes(bytes);
    return bytes;
  });
  return { wire: Buffer.concat(encoded), expected };
}

test.each(['client', 'server'] as const)(
  'the whole binary messages of a %s are read until an uncommon frame, at any read size',
  (sender) => {
    const readSizes = fc.array(fc.oneof(fc.nat(15), fc.nat(400), fc.nat(100_000)), {
      maxLength: 30,
    });
    // The fast path joins large fragments, which have their own tests below.
    const others = frames.filter(({ fin, length }) => fin || length < MIN_FRAGMENT_BYTES);
    const property = fc.property(fc.array(others, { maxLength: 10 }), readSizes, (list, sizes) => {
      const { wire, expected } = encode(list, sender === 'client');
      const actual = new Transcript();
      const reader = new FrameFastPath(actual, MAX_PAYLOAD_BYTES, sender);
      let at = 0;
      for (const size of [...sizes, wire.length]) {
        const bytes = new Uint8Array(wire.subarray(at, at + size));
        at += size;
        reader.read(bytes);
        // The next read of any socket overwrites the buffer.
        bytes.fill(0xee);
      }
      expect(actual.entries).toEqual(expected.entries);
    });
    checkProperty(FILE, 600, property);
  },
);

describe('large fragments', () => {
  const part = Buffer.alloc(FRAGMENT_BYTES, 'fragment');
  const frame = (opcode: number, fin: boolean, payload: Buffer): Buffer =>
    Buffer.concat(Sender.frame(payload, { opcode, fin, mask: true, readOnly: true }));
  const [first, middle] = [frame(BINARY, false, part), frame(CONTINUATION, false, part)];
  const whole = frame(BINARY, true, Buffer.from('whole'));

  function read(...frames: Buffer[]): Transcript['entries'] {
    const [transcript, wire] = [new Transcript(), Buffer.concat(frames)];
    const reader = new FrameFastPath(transcript, 2 * FRAGMENT_BYTES + 3);
    for (let at = 0; at < wire.length; at += 1_500_000) {
      const bytes = new Uint8Array(wire.subarray(at, at + 1_500_000));
      reader.read(bytes);
      bytes.fill(0xee);
    }
    return transcript.entries;
  }

  test('are joined around pings, and the fast path goes on', () => {
    const ping = frame(PING, true, Buffer.alloc(0));
    const message = [first, ping, middle, frame(CONTINUATION, true, Buffer.from('end'))];
    const entries = [
      { isMessage: false, text: ping.toString('latin1') },
      { isMessage: true, text: `${part}${part}end` },
    ];
    const last = { isMessage: true, text: 'whole' };
    expect(read(...message, ...message, whole)).toEqual([...entries, ...entries, last]);
  });

  test.each([
    ['a new message', whole],
    ['a small fragment', frame(CONTINUATION, false, Buffer.from('x'))],
    ['one that exceeds the limit', frame(CONTINUATION, true, Buffer.from('four'))],
  ])('are passed on unchanged if %s follows', (_, next) => {
    const text = Buffer.concat([first, middle, next, whole]).toString('latin1');
    expect(read(first, middle, next, whole)).toEqual([{ isMessage: false, text }]);
  });
});

test('a header alone does not reserve the memory that it announces', () => {
  const readers = Array.from({ length: 64 }, () => new FrameFastPath(new Transcript(), 2 ** 30));
  const before = process.memoryUsage().arrayBuffers;
  for (const reader of readers) {
    reader.read(Uint8Array.of(0x82, 0xff, 0, 0, 0, 0, 0x10, 0, 0, 0, 1, 2, 3, 4, 5));
  }
  expect(process.memoryUsage().arrayBuffers - before).toBeLessThan(2 ** 28);
});
