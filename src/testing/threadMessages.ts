/** The messages between the test's thread and the node's thread. */

/** Settings of the node. A size is bytes, or a string such as `'16mb'`. */
export interface TestNodeOptions {
  /** The memory for items. Default: 64 MiB. */
  readonly memory?: number | string | undefined;
  /** The largest value. Default: as for a node with that memory. */
  readonly maxValue?: number | string | undefined;
  /** The eviction policy. Default: `'s3fifo'`. */
  readonly policy?: 's3fifo' | 'lru' | 'lfu' | 'tinylfu' | 'fifo' | undefined;
}

export interface ThreadData {
  readonly options: TestNodeOptions;
  /** Its one element is the test's time, in Unix milliseconds. */
  readonly time: BigInt64Array;
}

/** The thread's first message. Each later one confirms a request to restart the versions. */
export type StartMessage = { readonly port: number } | { readonly problem: string };
