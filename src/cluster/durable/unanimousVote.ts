/**
 * Whether all `ids` have agreed. Asks those that have not, unless a question is under way. An entry
 * of `answers` is false while it is awaited.
 */
export function askAll(
  answers: Map<string, boolean>,
  ids: readonly string[],
  ask: (id: string, answer: (agrees: boolean) => void) => void,
): boolean {
  for (const id of ids) {
    if (answers.has(id)) continue;
    answers.set(id, false);
    ask(id, (agrees) => (agrees ? answers.set(id, true) : answers.delete(id)));
  }
  return ids.every((id) => answers.get(id));
}
