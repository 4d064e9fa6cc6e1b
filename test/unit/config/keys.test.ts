import { chmodSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, expect, test } from 'vitest';
import { readKeyFile } from '../../../src/config/keys.js';
import { tempDir } from '../../support/tempDir.js';

let directory = '';
beforeEach(() => {
  directory = tempDir();
});

const HEX = '00112233445566778899aabbccddeeff'.repeat(2);
const BASE64 = Buffer.alloc(32, 7).toString('base64');

function write(text: string, mode = 0o600): string {
  const path = join(directory, 'keys');
  writeFileSync(path, text);
  chmodSync(path, mode);
  return path;
}

test('reads one base64 or hex key per line, in order', () => {
  const keys = readKeyFile(write(`# the new one\n${BASE64}\n\n  ${HEX}\r\n`));
  expect(keys).toEqual([new Uint8Array(32).fill(7), Uint8Array.from(Buffer.from(HEX, 'hex'))]);
});

test('reports an invalid key by line number without revealing it', () => {
  const path = write(`${BASE64}\n# not a key\n${HEX.slice(2)}\n`);
  expect(() => readKeyFile(path)).toThrow(`${path}, line 3: a key must be 32 bytes`);
  expect(() => readKeyFile(path)).not.toThrow(/0011/);
  expect(() => readKeyFile(write('\n# nothing\n'))).toThrow(/no key found in .*openssl rand/);
  expect(() => readKeyFile(join(directory, 'none'))).toThrow(/no such file/);
});

test.each([0o604, 0o602, 0o660, 0o644, 0o777])('rejects a key file with mode %o', (mode) => {
  expect(() => readKeyFile(write(BASE64, mode))).toThrow(/has insecure permissions .*chmod 600/);
});

test.each([0o600, 0o400, 0o440, 0o640])('accepts a key file with mode %o', (mode) => {
  expect(readKeyFile(write(BASE64, mode))).toHaveLength(1);
});
