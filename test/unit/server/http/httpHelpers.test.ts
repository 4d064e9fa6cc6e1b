import { describe, expect, test } from 'vitest';
import { STATUSES } from '../../../../src/protocol/status.js';
import { etagOf, matches, parseEtags } from '../../../../src/server/http/etags.js';
import { readHeaders } from '../../../../src/server/http/exchange.js';
import { percentDecode } from '../../../../src/server/http/percentEncoding.js';
import { parseCondition } from '../../../../src/server/http/preconditions.js';
import { codeReply } from '../../../../src/server/http/replies.js';
import { statusLine } from '../../../../src/server/listeners/rejectUpgrade.js';

const text = (encoded: string): string | undefined => {
  const bytes = percentDecode(encoded);
  return bytes === undefined ? undefined : Buffer.from(bytes).toString();
};

describe('percent decoding', () => {
  test.each([
    ['', ''],
    ['plain', 'plain'],
    ['a+b', 'a+b'],
    ['a/b', 'a/b'],
    ['%41%42', 'AB'],
    ['%2f%2F', '//'],
    ['gr%C3%BC%C3%9Fe', 'grüße'],
    ['%F0%9F%9A%A2', '🚢'],
    ['%00', '\0'],
  ])('decodes %s', (encoded, decoded) => {
    expect(text(encoded)).toBe(decoded);
  });

  test.each(['%', '%4', 'a%4', '%zz', '%4g', '%%', 'ü', '%FF', '%C3', '%C0%80', '%ED%A0%80'])(
    'rejects %s',
    (encoded) => {
      expect(percentDecode(encoded)).toBeUndefined();
    },
  );
});

describe('entity tags', () => {
  test('are versions in quotes', () => {
    expect(etagOf(7n)).toBe('"7"');
    expect(parseEtags('"7"')).toEqual({ any: false, versions: [7n] });
    expect(parseEtags(' W/"1" , "18446744073709551615" ')).toEqual({
      any: false,
      versions: [1n, 2n ** 64n - 1n],
    });
    expect(parseEtags('*')?.any).toBe(true);
  });

  test('that are not versions are ignored', () => {
    const etags = parseEtags('"abc", "18446744073709551616", "007", ""');
    expect(etags).toEqual({ any: false, versions: [] });
  });

  test.each(['7', '"7', '7"', '"7" "8"', '"7",', ',"7"', 'w/"7"', '"7"; x'])(
    'are rejected when malformed: %s',
    (header) => {
      expect(parseEtags(header)).toBeUndefined();
    },
  );

  // Source: DeflateAlterETag in the documentation of mod_deflate, whose default is AddSuffix.
  test('match when nginx 1.22 has made them weak, or Apache 2.4 has appended a coding', () => {
    const etags = parseEtags('"1", W/"2", "3-gzip", "4-other"');
    if (etags === undefined) throw new Error('the header should parse');
    expect([1n, 2n, 3n, 4n, 5n].filter((version) => matches(etags, version))).toEqual([1n, 2n, 3n]);
  });
});

describe('preconditions of writes', () => {
  const headers = (match?: string, noneMatch?: string) =>
    readHeaders({ 'if-match': match, 'if-none-match': noneMatch });

  test('map to request flags', () => {
    expect(parseCondition('PUT', headers())).toEqual({ flags: 0 });
    expect(parseCondition('PUT', headers('*'))).toEqual({ flags: 1 << 9 });
    expect(parseCondition('PUT', headers('"5"'))).toEqual({ flags: 1 << 1, version: 5n });
    expect(parseCondition('PUT', headers(undefined, '*'))).toEqual({ flags: 1 << 8 });
    expect(parseCondition('DELETE', headers('"5"'))).toEqual({ flags: 1 << 1, version: 5n });
  });

  test.each([
    ['PUT', '', undefined, 'BAD_REQUEST'],
    ['PUT', undefined, '', 'BAD_REQUEST'],
    ['PUT', 'bare', undefined, 'BAD_REQUEST'],
    ['PUT', '"1", "2"', undefined, 'BAD_REQUEST'],
    ['PUT', '"1-other"', undefined, 'VERSION_MISMATCH'],
    ['PUT', '*', '*', 'BAD_REQUEST'],
    ['PUT', undefined, '"1"', 'BAD_REQUEST'],
    ['DELETE', undefined, '*', 'BAD_REQUEST'],
  ])('are rejected if unsupported: %s %s %s', (method, match, none, code) => {
    const parse = () => parseCondition(method, headers(match, none));
    expect(parse).toThrow(expect.objectContaining({ code }));
  });
});

test('every protocol status maps to an HTTP status with a reason phrase', () => {
  for (const { code, name, http } of STATUSES) {
    const reply = codeReply(code);
    expect(reply.status).toBe(http);
    expect(JSON.parse(String(reply.body)).code).toBe(name);
    expect(statusLine(reply.status)).not.toMatch(/Status$/);
  }
  expect(codeReply(99).status).toBe(500);
});
