import { describe, expect, it } from 'vitest';
import {
  escapeControls,
  exactValue,
  fileBytes,
  formatValue,
  inexactNumberIn,
  jsonText,
  jsonValue,
} from '../../../src/cli/formatValue.js';

const ESC = String.fromCharCode(27);
const bytes = (...values: number[]): Uint8Array => Uint8Array.from(values);

describe('a value on a terminal', () => {
  it('is shown as text, JSON or a binary-data notice', () => {
    expect(formatValue('hello', true)).toBe('hello\n');
    expect(formatValue({ a: [1n] }, true)).toBe('{\n  "a": [\n    "1"\n  ]\n}\n');
    expect(formatValue(bytes(0x68, 0x69), true)).toBe('hi\n');
    expect(formatValue(bytes(0x68, 0x0a), true)).toBe('h\n');
    expect(formatValue(bytes(0xff, 0xfe), true)).toMatch(/2b of binary data.*--out/);
    expect(formatValue(bytes(0x00), true)).toMatch(/1b of binary data/);
  });

  it('has its control characters escaped', () => {
    expect(formatValue(`${ESC}[2Jgone\u0007`, true)).toBe('\\x1b[2Jgone\\x07\n');
    expect(formatValue(bytes(27, 0x5b), true)).toMatch(/binary data/);
    const csi = { 'a\u009b': '\u009b2J\u007f' };
    expect(formatValue(csi, true)).toBe('{\n  "a\\u009b": "\\u009b2J\\u007f"\n}\n');
    expect(jsonText(csi)).toBe('{"a\\u009b":"\\u009b2J\\u007f"}');
    expect(JSON.parse(jsonText(csi))).toEqual(csi);
    expect(escapeControls('a\tb\nc\u009b')).toBe('a\tb\nc\\x9b');
  });
});

describe('a value in a pipe', () => {
  it('is written unescaped', () => {
    expect(formatValue(`${ESC}[2J`, false)).toBe(`${ESC}[2J\n`);
    expect(formatValue(bytes(0, 255), false)).toEqual(bytes(0, 255));
  });
});

describe('a value in a file', () => {
  it('is bytes as they are, text as UTF-8, data as JSON', () => {
    expect(fileBytes(bytes(0, 255))).toEqual(bytes(0, 255));
    expect(Buffer.from(fileBytes('é')).toString('hex')).toBe('c3a9');
    expect(Buffer.from(fileBytes({ a: 1 })).toString()).toBe('{"a":1}');
  });
});

describe('a value as JSON', () => {
  it('includes its type', () => {
    expect(jsonText(jsonValue('x'))).toBe('{"type":"text","value":"x"}');
    expect(jsonText(jsonValue(Buffer.from([1, 2])))).toBe('{"type":"bytes","value":"AQI="}');
    expect(jsonText(jsonValue(bytes(1, 2)))).toBe('{"type":"bytes","value":"AQI="}');
    expect(jsonText(jsonValue(new Map([['a', new Set([2n ** 60n])]])))).toBe(
      '{"type":"data","value":{"a":["1152921504606846976"]}}',
    );
    expect(jsonText(undefined)).toBe('null');
  });
});

describe('a large number in JSON', () => {
  it.each([
    ['{"id":9007199254740993}', '9007199254740993'],
    ['[1, -9007199254740992]', '-9007199254740992'],
    ['1e999', '1e999'],
    ['["9007199254740993", "\\" 9007199254740993", 9007199254740991, 1e30, 0.1]', undefined],
  ])('is found in %s', (json, number) => {
    expect(inexactNumberIn(json)).toBe(number);
  });

  it('is printed with all digits, on one line', () => {
    const data = Buffer.from('{\n "id": 9007199254740993, "a b": "$& \u009b"\n}');
    expect(jsonText({ value: exactValue({ encoding: 'json', data }) })).toBe(
      '{"value":{"id":9007199254740993,"a b":"$& \\u009b"}}',
    );
  });
});
