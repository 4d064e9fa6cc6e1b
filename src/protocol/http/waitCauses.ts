/** What a slow request has waited for, and its name in the console and on the command line. */
export const WAIT_CAUSES = {
  cpu: 'a CPU core',
  peer: 'another node',
  disk: 'the disk',
  other_client: 'another client',
  none: 'nothing',
} as const;

export type WaitCause = keyof typeof WAIT_CAUSES;

/** A node of release 0.2.0 reports no cause. */
export function describeWait(request: {
  readonly waited_for?: WaitCause | undefined;
  readonly other_client?: string | undefined;
}): string {
  const { waited_for: cause, other_client: client } = request;
  return cause === undefined ? '-' : WAIT_CAUSES[cause] + (client ? `: ${client}` : '');
}
