/** The resource of the lock scenario: a counter that checks fencing tokens, and its oracle. */

/** When a holder's signal had not aborted, on the monotonic clock that all processes share. */
export interface Grant {
  readonly token: bigint;
  readonly fromNs: bigint;
  readonly untilNs: bigint;
}

export class FencedCounter {
  value = 0;
  accepted = 0;
  /** The tokens of the writes that were rejected. */
  readonly rejected: bigint[] = [];
  #highestToken = 0n;

  #admits(token: bigint): boolean {
    if (token < this.#highestToken) return false;
    this.#highestToken = token;
    return true;
  }

  /** Undefined for a stale token. */
  read(token: bigint): number | undefined {
    return this.#admits(token) ? this.value : undefined;
  }

  write(token: bigint, value: number): boolean {
    if (!this.#admits(token)) {
      this.rejected.push(token);
      return false;
    }
    this.value = value;
    this.accepted++;
    return true;
  }
}

/** Finds grants that overlap in time, and tokens that do not grow. */
export function problemsOfGrants(grants: readonly Grant[]): string[] {
  const sorted = [...grants].sort((a, b) => Number(a.fromNs - b.fromNs));
  return sorted.flatMap(({ token, fromNs }, n) => {
    const earlier = sorted[n - 1];
    if (earlier === undefined) return [];
    if (fromNs <= earlier.untilNs) return [`${earlier.token} and ${token} were held at once`];
    return token > earlier.token ? [] : [`token ${token} was granted after ${earlier.token}`];
  });
}
