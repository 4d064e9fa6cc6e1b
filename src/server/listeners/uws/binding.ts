/**
 * Types for the subset of uWebSockets.js in use, including methods its own typings omit. The module
 * is loaded lazily, so that a platform without a binary can fall back to the node listener.
 */
import { InputError, messageOf } from '../../../base/errors.js';
import type { Logger } from '../../../base/logger.js';
import type { Config } from '../../../config/config.js';
import type { Connection } from '../../websocket/connection.js';
import type { Socket } from '../../websocket/socket.js';

/** A uWebSockets.js WebSocket. It satisfies `Socket` without a wrapper. */
export interface UwsSocket extends Socket {
  /** Set when the socket opens; undefined if the connection was rejected. */
  connection: Connection | undefined;
}

/** Valid only until the request handler returns. */
export interface UwsRequest {
  getHeader(name: string): string;
  getMethod(): string;
  getCaseSensitiveMethod(): string;
  getUrl(): string;
  getQuery(): string | undefined;
}

/** Valid until the response has ended or the request is aborted. */
export interface UwsResponse {
  writeStatus(status: string): UwsResponse;
  writeHeader(name: string, value: string): UwsResponse;
  end(body?: string | Uint8Array, closeConnection?: boolean): UwsResponse;
  /**
   * Sends as much of a body of `totalBytes` as the socket takes without buffering. `hasResponded`
   * is true once the whole body is sent.
   */
  tryEnd(chunk: Uint8Array, totalBytes: number): [ok: boolean, hasResponded: boolean];
  /** Body bytes sent so far. */
  getWriteOffset(): number;
  endWithoutBody(reportedLength?: number, closeConnection?: boolean): UwsResponse;
  onAborted(handler: () => void): UwsResponse;
  onData(handler: (chunk: ArrayBuffer, isLast: boolean) => void): UwsResponse;
  cork(work: () => void): UwsResponse;
  /** Returns false under backpressure. */
  write(chunk: Uint8Array): boolean;
  /** The handler returns true if it has nothing more to send for now. */
  onWritable(handler: (offset: number) => boolean): UwsResponse;
  pause(): void;
  resume(): void;
  close(): UwsResponse;
  upgrade(
    userData: { connection: undefined },
    key: string,
    protocol: string,
    extensions: string,
    context: unknown,
  ): void;
}

/** Handlers and limits of a WebSocket route. */
export interface UwsBehavior {
  readonly compression: number;
  readonly maxPayloadLength: number;
  readonly maxBackpressure: number;
  readonly closeOnBackpressureLimit: boolean;
  readonly idleTimeout: number;
  readonly sendPingsAutomatically: boolean;
  readonly upgrade: (response: UwsResponse, request: UwsRequest, context: unknown) => void;
  readonly open: (socket: UwsSocket) => void;
  readonly message: (socket: UwsSocket, message: ArrayBuffer, isBinary: boolean) => void;
  readonly drain: (socket: UwsSocket) => void;
  readonly pong: (socket: UwsSocket) => void;
  readonly close: (socket: UwsSocket) => void;
}

/** Identifies another thread's app, so that accepted sockets can be handed to it. */
export type Descriptor = number;

/** The sockets and routes of one thread. */
export interface UwsApp {
  ws(pattern: string, behavior: Partial<UwsBehavior>): UwsApp;
  any(pattern: string, handler: (response: UwsResponse, request: UwsRequest) => void): UwsApp;
  /** Calls back with 1 when a socket opens, and with -1 when one closes without an upgrade. */
  filter(handler: (response: UwsResponse, change: number) => void): UwsApp;
  listen(
    host: string,
    port: number,
    options: number,
    callback: (listenSocket: object | false) => void,
  ): UwsApp;
  getDescriptor(): Descriptor;
  addChildAppDescriptor(descriptor: Descriptor): UwsApp;
  removeChildAppDescriptor(descriptor: Descriptor): UwsApp;
  close(): UwsApp;
}

export interface UwsBinding {
  App(): UwsApp;
  us_listen_socket_close(listenSocket: object): void;
  us_socket_local_port(listenSocket: object): number;
  readonly DISABLED: number;
  readonly LIBUS_LISTEN_EXCLUSIVE_PORT: number;
}

export interface LoadFailure {
  readonly reason: string;
}

/** Limit on the request line plus headers. The module reads it once, when first loaded. */
export const MAX_HEADER_BYTES = 16 * 1024;

/** Loads the module, or returns the reason why it cannot be loaded. */
export async function loadBinding(): Promise<UwsBinding | LoadFailure> {
  process.env.UWS_HTTP_MAX_HEADERS_SIZE ??= String(MAX_HEADER_BYTES);
  try {
    const loaded = (await import('uWebSockets.js')) as unknown as UwsBinding & {
      readonly default?: UwsBinding;
    };
    // The official release is CommonJS, so its exports are on the default export.
    const binding = typeof loaded.App === 'function' ? loaded : loaded.default;
    return binding ?? { reason: 'uWebSockets.js does not export App' };
  } catch (error) {
    return { reason: messageOf(error).split('\n').join(' ').trim() };
  }
}

export function isBinding(loaded: UwsBinding | LoadFailure): loaded is UwsBinding {
  return 'App' in loaded;
}

/**
 * Returns uWebSockets.js, or undefined to use the node listener. Throws `InputError` if the
 * configuration requires the module and it cannot be loaded.
 */
export async function chooseBinding(config: Config, log: Logger): Promise<UwsBinding | undefined> {
  if (config.listener === 'portable') return undefined;
  const loaded = await loadBinding();
  if (isBinding(loaded)) return loaded;
  const advice =
    'install uWebSockets.js for this Node and platform: ' +
    'npm install uWebSockets.js@github:uNetworking/uWebSockets.js#<version for your Node>';
  if (config.listener === 'native') throw new InputError(`${loaded.reason}; ${advice}`);
  const { reason } = loaded;
  log.warn({ reason, advice }, 'uWebSockets.js is unavailable; using the slower portable listener');
  return undefined;
}
