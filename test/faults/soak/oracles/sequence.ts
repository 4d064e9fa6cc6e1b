/**
 * The oracle for a counter or a collection with one writer, which only appends. Concurrent
 * read-modify-writes may lose one side during a failover, and a write with an unknown outcome is
 * concurrent with all later ones. So a sequence ends at its first unknown outcome.
 */

export interface Sequence {
  readonly key: string;
  readonly acknowledged: string[];
  /** The elements of the last write, if its outcome is unknown. */
  unknown?: readonly string[];
}

/** `found` has the elements in the order in which they were appended, or is a counter's value. */
export function problemOfSequence(
  { acknowledged, unknown = [] }: Sequence,
  found: readonly string[] | number,
): string | undefined {
  const equals = (expected: readonly string[]): boolean =>
    typeof found === 'number' ? found === expected.length : found.join() === expected.join();
  if (equals(acknowledged) || equals([...acknowledged, ...unknown])) return undefined;
  const count = typeof found === 'number' ? found : found.length;
  const written = `${acknowledged.length} acknowledged and ${unknown.length} uncertain ones`;
  return `its ${count} elements are not the ${written}`;
}
