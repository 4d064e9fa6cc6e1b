/** Formats a goal and whether it was met: `≥ 1.85 met`. */
export function verdict(isMet: boolean, goal: string): string {
  return `${goal} ${isMet ? 'met' : 'NOT MET'}`;
}
