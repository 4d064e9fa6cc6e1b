/** IPC messages between a benchmark and its driver processes. */

/** The supported wire protocols, named by server. Valkey uses `redis`. */
export type System = 'orlop' | 'redis' | 'memcached';

/** Connects to the server on `port` of localhost. */
export interface OpenCommand {
  readonly kind: 'open';
  readonly system: System;
  readonly port: number;
  /** The server's process, whose CPU time only Linux can report. Without it, that time is 0. */
  readonly pid?: number;
  readonly connections: number;
  readonly tls?: boolean;
  /** The size of every value, from 100 bytes (the default) to 256 KiB. */
  readonly valueBytes?: number | undefined;
}

/** Stores the keys 0..keys-1. */
export interface PreloadCommand {
  readonly kind: 'preload';
  readonly keys: number;
}

/** Sends a mix of inserts and overwrites, and waits for all responses. */
export interface ChurnCommand {
  readonly kind: 'churn';
  /** The first new key; all lower keys have been written. */
  readonly from: number;
  readonly writes: number;
  /** The fraction of writes that overwrite one of the last `recent` keys. */
  readonly overwrites: number;
  readonly recent: number;
}

/** Measures requests for the keys 0..keys-1 in random order. */
export interface RunCommand {
  readonly kind: 'run';
  readonly keys: number;
  /** The fraction of requests that are SETs. */
  readonly setShare?: number;
  /** Requests in flight on each connection. */
  readonly depth: number;
  /** Requests per frame. Makes no difference to protocols without frames. */
  readonly perFrame: number;
  /** Orlop only: the consistency level, a `LEVEL_…` constant; default `LEVEL_ONE`. */
  readonly level?: number;
  readonly warmMs: number;
  readonly measuredMs: number;
}

/** A message from the benchmark to a driver. */
export type Command = OpenCommand | PreloadCommand | ChurnCommand | RunCommand;

/** The serializable result of a run. */
export interface RunResult {
  readonly operations: number;
  readonly seconds: number;
  readonly serverCpuSeconds: number;
  readonly driverCpuSeconds: number;
  /** A compressed, base64-encoded HDR histogram. */
  readonly latencies: string;
}

/** A driver's reply to a command. */
export type Reply =
  | { readonly kind: 'done'; readonly result?: RunResult }
  | { readonly kind: 'failed'; readonly message: string };
