/** A directory of a later release is refused by name and left alone, and damage is never passed. */
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, expect, it } from 'vitest';
import { SUPPORTED_VERSIONS } from '../../../src/base/clusterVersion.js';
import { checksum } from '../../../src/persistence/format/checksum.js';
import { tempDir } from '../../support/tempDir.js';
import { orlop } from '../support/cli.js';
import { startServer } from '../support/server.js';
import { fingerprint } from './support/fingerprint.js';

const original = tempDir();
const STRONG_VALUE = 'a strong value';

beforeAll(async () => {
  const server = await startServer({ flags: ['--data-dir', original, '--threads', '0'] });
  for (const path of ['keys/a', 'strong/keys/a', 'strong/keys/a'])
    await fetch(`${server.httpUrl}/v1/${path}`, { method: 'PUT', body: STRONG_VALUE });
  await server.stop();
});

type Edit = (bytes: Buffer) => Uint8Array | string;

function copyWith(name: string, edit: Edit): string {
  const folder = tempDir();
  cpSync(original, folder, { recursive: true });
  writeFileSync(join(folder, name), edit(readFileSync(join(folder, name))));
  return folder;
}

/** Raises the format of a header whose checksum follows it. */
const laterHeader =
  (formatAt: number, checksumAt: number): Edit =>
  (bytes) => {
    bytes[formatAt] = 9;
    bytes.writeUInt32LE(checksum(bytes.subarray(0, checksumAt)), checksumAt);
    return bytes;
  };

function laterManifest(): string {
  const line = '{"format":9}';
  return `${line}\ncrc32c ${checksum(Buffer.from(line)).toString(16).padStart(8, '0')}\n`;
}

const serve = (folder: string) => orlop(['serve', '--port', '0', '--data-dir', folder]);

it.each<[string, Edit]>([
  ['VERSION', () => `${SUPPORTED_VERSIONS.highest + 1}\n`],
  ['MANIFEST', laterManifest],
  ['0000000001.orlop', laterHeader(8, 124)],
  ['RESIDENT', laterHeader(8, 124)],
  ['cluster.raft', laterHeader(4, 56)],
  ['cluster.memory', laterHeader(4, 56)],
  ['cluster.hints', laterHeader(4, 56)],
])('a later format of %s is refused, and nothing is changed', async (name, edit) => {
  const folder = copyWith(name, edit);
  const before = fingerprint(folder);
  const reason = name === 'VERSION' ? 'too old for the data directory' : `${name} has format 9`;
  const runs = [serve(folder), orlop(['log', 'salvage', folder])];
  for (const { code, stderr } of await Promise.all(runs)) {
    expect({ code, stderr }).toEqual({ code: 2, stderr: expect.stringContaining(reason) });
    expect(stderr).not.toMatch(/damage|corrupt/);
  }
  expect(fingerprint(folder)).toEqual(before);
});

it.each<[string, Edit]>([
  ['cluster.raft', (bytes) => bytes.fill('x', 70, 80)],
  ['cluster.memory', (bytes) => bytes.fill('x', 70, 80)],
])('log verify and log salvage fail for a damaged %s, as a start does', async (name, edit) => {
  const folder = copyWith(name, edit);
  const stdout = expect.stringContaining(`${name} is corrupt`);
  expect(await orlop(['log', 'verify', folder])).toMatchObject({ code: 1, stdout });
  expect(await orlop(['log', 'salvage', folder])).toMatchObject({ code: 1, stdout });
  expect(await serve(folder)).toMatchObject({ code: 2 });
});
