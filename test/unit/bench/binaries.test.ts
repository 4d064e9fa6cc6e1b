import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { baselineAt, findPeers, parseVersion } from '../../../bench/lib/binaries.js';
import { otherReleasesIn } from '../../../bench/lib/currentPeers.js';
import { tempDir } from '../../support/tempDir.js';

const directory = tempDir();

describe('server binaries', () => {
  test('are named by their version output', () => {
    expect(parseVersion('Redis server v=8.8.0 sha=46690297:0 bits=64\n')).toBe('Redis 8.8.0');
    expect(parseVersion('Valkey server v=9.1.0 sha=30d80890:0\n')).toBe('Valkey 9.1.0');
    expect(parseVersion('memcached 1.6.18\n')).toBe('memcached 1.6.18');
    expect(parseVersion('v20.20.2\n')).toBeUndefined();
  });

  test('are skipped with a note if missing or of another product', async () => {
    const path = join(directory, 'server');
    writeFileSync(path, '#!/bin/sh\necho Valkey server v=9.1.0\n', { mode: 0o755 });
    const notes: string[] = [];
    const flags = { redis: path, valkey: path, memcached: join(directory, 'missing') };
    expect(await findPeers(flags, (note) => notes.push(note))).toEqual([
      { id: 'valkey', name: 'Valkey 9.1.0', system: 'redis', path },
    ]);
    expect(notes).toEqual([
      expect.stringMatching(/^skipping Redis: .* is Valkey 9\.1\.0;/),
      expect.stringMatching(/^skipping memcached: .* was not found;/),
    ]);
  });

  test('releases other than the current ones are named', () => {
    const current = ['Orlop', 'Valkey 9.1.0', 'twemproxy 0.5.0, Redis 8.8.0'];
    expect(otherReleasesIn(current)).toEqual([]);
    const others = ['twemproxy 0.4.1, Redis 7.0.15', 'Redis 7.0.15'];
    expect(otherReleasesIn([...current, ...others])).toEqual(['Redis 7.0.15', 'twemproxy 0.4.1']);
  });

  test('a baseline without a build is rejected', () => {
    expect(() => baselineAt(directory)).toThrow('build that checkout first');
  });
});
