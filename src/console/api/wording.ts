/** Rewords the API's errors, which speak of fields and headers, for the user of a dialog. */

const BY_CODE: Readonly<Record<string, string>> = {
  WRONG_TYPE: 'The key now holds another type of value.',
  UNAUTHENTICATED: 'You are not logged in.',
  FORBIDDEN: 'Your account is not permitted to do this.',
  OUTCOME_UNKNOWN:
    'The change was not confirmed, and may still take effect. Check before you retry.',
};

/** The parts of a message that name a field or an option of the API. */
const PHRASES: readonly (readonly [RegExp, string])[] = [
  [/^key not found$/, 'the key no longer exists'],
  [/^put\.(\w+): /, 'the $1 '],
  [/use --force, or "force" in the API$/, 'select "Accept this loss"'],
];

/** `detail` is the API's message, which starts in lower case and has no period. */
export function wordingOf({ code, detail }: { code: string; detail: string }): string {
  const text = PHRASES.reduce((it, [pattern, words]) => it.replace(pattern, words), detail);
  // A name, such as that of a setting, keeps its case.
  const sentence = text.replace(/^[a-z](?=[a-z]* )/, (first) => first.toUpperCase());
  return BY_CODE[code] ?? (sentence.endsWith('.') ? sentence : `${sentence}.`);
}
