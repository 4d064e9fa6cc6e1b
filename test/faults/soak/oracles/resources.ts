/** The oracle for the memory, the file descriptors and the disk use of a process. */

const MIB = 1024 * 1024;

export interface Usage {
  readonly memoryBytes: number;
  readonly descriptors: number;
  readonly diskBytes: number;
}

export interface Sample extends Usage {
  readonly atMs: number;
}

const RESOURCES = ['memoryBytes', 'descriptors', 'diskBytes'] as const;
/** Several times what a node of the soak test needs. */
const LIMITS: Usage = { memoryBytes: 1024 * MIB, descriptors: 1000, diskBytes: 256 * MIB };
/** Caches, heaps and the data log take minutes to reach their size. */
export const MIN_LIFE_MS = 20 * 60_000;
/** Usage varies with the number of peers, garbage collection and compaction. */
const GROWTH_FACTOR = 1.1;
const GROWTH: Usage = { memoryBytes: 8 * MIB, descriptors: 10, diskBytes: 8 * MIB };
/** Stricter than the limit on growth, so it is only reported. */
const LEVEL_FACTOR = 1.05;

export function problemsOfUsage(usage: Usage): string[] {
  const exceeded = RESOURCES.filter((name) => usage[name] > LIMITS[name]);
  return exceeded.map((name) => `${name} is ${usage[name]}, above ${LIMITS[name]}`);
}

/** The median usage in part `n` of a process's life, counted from 0. */
function medianOf(samples: readonly Sample[], n: number, parts: number): Usage {
  const some = samples.slice((n * samples.length) / parts, ((n + 1) * samples.length) / parts);
  const median = (name: keyof Usage): number =>
    some.map((one) => one[name]).sort((a, b) => a - b)[some.length >> 1] ?? 0;
  return {
    memoryBytes: median('memoryBytes'),
    descriptors: median('descriptors'),
    diskBytes: median('diskBytes'),
  };
}

/** The median usage in each third of a process's life. */
export function mediansOf(samples: readonly Sample[]): [Usage, Usage, Usage] {
  return [medianOf(samples, 0, 3), medianOf(samples, 1, 3), medianOf(samples, 2, 3)];
}

/** Compares the median resident memory of the last quarter of a life with the one before. */
export function secondHalfOf(samples: readonly Sample[]) {
  const fromBytes = medianOf(samples, 2, 4).memoryBytes;
  const toBytes = medianOf(samples, 3, 4).memoryBytes;
  return { fromBytes, toBytes, isLevel: toBytes <= LEVEL_FACTOR * fromBytes };
}

export function lifeMsOf(samples: readonly Sample[]): number {
  return (samples.at(-1)?.atMs ?? 0) - (samples[0]?.atMs ?? 0);
}

/** Compares the last third of a long life with the one before. The first is for warming up. */
export function problemsOfGrowth(samples: readonly Sample[]): string[] {
  if (lifeMsOf(samples) < MIN_LIFE_MS) return [];
  const [, before, after] = mediansOf(samples);
  const grown = RESOURCES.filter(
    (name) => after[name] > GROWTH_FACTOR * before[name] + GROWTH[name],
  );
  return grown.map((name) => `${name} keeps growing: from ${before[name]} to ${after[name]}`);
}
