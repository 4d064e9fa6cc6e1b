/**
 * An application may make a namespace for each of its users, but a client keeps counters and
 * watches for only so many names. Further ones share those of a group.
 */

/**
 * Returns `name` while `known` has room for it. Beyond `limit` names it returns the name's first
 * part, such as `user:`, and beyond twice as many the empty string, each followed by `suffix`. A
 * name of only one part counts as its own group.
 */
export function boundedName(
  name: string,
  known: Pick<ReadonlySet<string>, 'has' | 'size'>,
  limit: number,
  suffix = '',
): string {
  if (known.size < limit || known.has(name)) return name;
  const end = name.indexOf(':') + 1;
  const group = end === 0 ? name : name.slice(0, end) + suffix;
  return known.size < 2 * limit || known.has(group) ? group : suffix;
}
