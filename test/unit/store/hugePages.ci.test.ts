import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { Arena } from '../../../src/store/arena.js';

const MIB = 1024 * 1024;

/** Bytes of this process advised for huge pages: the `hg` flag in proc(5). */
function advisedBytes(): number {
  const mappings = readFileSync('/proc/self/smaps', 'utf8').split(/^VmFlags:/m);
  let bytes = 0;
  for (const [n, mapping] of mappings.entries()) {
    if (!/^.*\bhg\b/.test(mappings[n + 1] ?? '')) continue;
    bytes += Number(/^Size: +(\d+) kB/m.exec(mapping)?.[1]) * 1024;
  }
  return bytes;
}

describe.runIf(process.platform === 'linux')('huge pages', () => {
  it('are advised for large arenas, excluding lane buffers', () => {
    const before = advisedBytes();
    const small = Arena.create({ memoryBytes: 16 * MIB, lanes: 1, maxValueBytes: 65_536 });
    expect(advisedBytes()).toBe(before);
    const large = Arena.create({ memoryBytes: 128 * MIB, lanes: 1, maxValueBytes: 65_536 });
    expect(advisedBytes() - before).toBe(128 * MIB);
    expect(large.handle.memory.buffer.byteLength).toBeGreaterThan(130 * MIB);
    // It is the store's size that counts, not that of the whole memory.
    expect(small.geometry.storeBytes).toBeLessThan(64 * MIB);
    expect(small.handle.memory.buffer.byteLength).toBeGreaterThan(64 * MIB);
  });
});
