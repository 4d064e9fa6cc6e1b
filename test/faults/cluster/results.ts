/** The results of a cluster scenario. */

export interface Results {
  /** Acknowledged writes. */
  acked: number;
  /** Keys that lost an acknowledged value; keys or reads that returned an older one. */
  lost: number;
  stale: number;
  /** Failed calls, out of `calls`. */
  failed: number;
  calls: number;
  faultsFired: number;
  /** Scenario-specific measurements. */
  readonly measurements: Record<string, number>;
  /** Violated guarantees. */
  readonly problems: string[];
}

export function emptyResults(): Results {
  const counts = { acked: 0, lost: 0, stale: 0, failed: 0, calls: 0, faultsFired: 0 };
  return { ...counts, measurements: {}, problems: [] };
}

/** A run with fewer acknowledged writes proves little. */
export const ACKED_MIN = 100;

/** All failures of a run. Empty if it passed. */
export function problemsOf(results: Results): string[] {
  const { acked, lost, stale, faultsFired, problems } = results;
  const all = [...problems];
  if (lost > 0) all.push(`${lost} acknowledged writes were lost`);
  if (stale > 0) all.push(`${stale} stale values were read`);
  if (faultsFired === 0) all.push('no fault fired');
  if (acked < ACKED_MIN) all.push(`only ${acked} writes were acknowledged`);
  return all;
}
