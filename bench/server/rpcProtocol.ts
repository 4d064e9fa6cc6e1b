/** The interface of a protocol in the `rpc` benchmark. */

export interface RpcClient {
  set(key: Buffer, value: Buffer): Promise<void>;
  /** Uses the single call. Resolves to the value, or undefined for a miss. */
  get(key: Buffer): Promise<Uint8Array | undefined>;
  batchGet(keys: readonly Buffer[]): Promise<(Uint8Array | undefined)[]>;
  close(): void;
}

export interface RpcBenchProtocol {
  /** For tables, such as `Thrift (compact)`. */
  readonly name: string;
  /** The node's flag that turns its port on. */
  readonly portFlag: string;
  /** Opens one connection to 127.0.0.1, on which calls are made one at a time. */
  connect(port: number): Promise<RpcClient>;
}
