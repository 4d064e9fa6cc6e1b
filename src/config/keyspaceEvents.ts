/** The letters of `notify-keyspace-events`, which are those of Redis. */

/**
 * The first nine are in the order of the core's bits. The others stand for modules and arrays:
 * Orlop has none of those, so they never have an event.
 */
const CLASSES = [...'g$lshzxetda'];

export const KEYSPACE_EVENTS = /^[AKEg$lshzxetda]*$/;
export const KEYSPACE_EVENTS_RULE = 'must consist of the letters AKEg$lshzxetda, such as Ex';

/** A bit for each class that is on. There is none without a kind of channel, K or E. */
export function eventClassesOf(letters: string): number {
  if (!/[KE]/.test(letters)) return 0;
  const isOn = (letter: string): boolean => letters.includes(letter) || letters.includes('A');
  return CLASSES.reduce((mask, letter, bit) => mask | (Number(isOn(letter)) << bit), 0);
}

/** The letters, with those that `A` stands for in its place. */
export function lettersOf(letters: string): string[] {
  return [...letters].flatMap((letter) => (letter === 'A' ? CLASSES : letter));
}

/** The form in which Redis reports the setting. */
export function normalizeEvents(letters: string): string {
  const among = (all: string[]): string => all.filter((it) => letters.includes(it)).join('');
  const isAll = letters.includes('A') || among(CLASSES).length === CLASSES.length;
  return (isAll ? 'A' : among(CLASSES)) + among(['K', 'E']);
}
