/**
 * Types for the subset of uWebSockets.js in use, including methods its own typings omit. The module
 * is loaded lazily, so that a platform without a binary can fall back to the node listener.
 */
import { codeOf, messageOf } from '../../../base/errors.js';
import { MAX_HEADER_BYTES } from '../../http/exchange.js';
import type { Connection } from '../../websocket/connection.js';
import type { Initiator } from '../../websocket/handshake.js';
import type { Socket } from '../../websocket/socket.js';

/** A uWebSockets.js WebSocket. */
export interface UwsSocket extends Socket {
  sendFirstFragment(bytes: Uint8Array, isBinary: true): void;
  sendFragment(bytes: Uint8Array): void;
  sendLastFragment(bytes: Uint8Array): void;
}

/** The properties that `upgrade` gives a WebSocket. */
export interface UserData {
  /** Set when the socket opens. */
  adapter: Adapter | undefined;
  readonly initiator: Initiator;
  readonly isPeerLink: boolean;
  /** It is -1 if it is not known. */
  readonly descriptor: number;
}

/** Receives the events of a WebSocket. */
export interface Adapter {
  readonly connection: Connection | undefined;
  receive(message: Uint8Array, isBinary: boolean): void;
  /** Called for each ping and pong. */
  onControlFrame(payloadBytes: number): void;
  onDrain(): void;
  onClose(): void;
}

/** Valid only until the request handler returns. */
export interface UwsRequest {
  getHeader(name: string): string;
  /** Visits all headers in order. Names are in lower case. */
  forEach(visit: (name: string, value: string) => void): void;
}

/** Valid until the response has ended or the request is aborted. */
export interface UwsResponse {
  /** The 4 or 16 bytes of the address. */
  getRemoteAddress(): ArrayBuffer;
  getRemoteAddressAsText(): ArrayBuffer;
  /** Exists only with TLS. The client's certificate in PEM, or the empty string. */
  getX509Certificate?(): string;
  writeStatus(status: string): UwsResponse;
  writeHeader(name: string, value: string): UwsResponse;
  end(body?: string | Uint8Array, closeConnection?: boolean): UwsResponse;
  close(): UwsResponse;
  /** Calls back after the handler of the socket's next request, unless that has upgraded it. */
  onData(callback: () => void): UwsResponse;
  onAborted(callback: () => void): UwsResponse;
  upgrade(
    userData: UserData,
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
  readonly open: (socket: UwsSocket & UserData) => void;
  readonly message: (socket: UserData, message: ArrayBuffer, isBinary: boolean) => void;
  readonly drain: (socket: UserData) => void;
  readonly ping: (socket: UserData, payload: ArrayBuffer) => void;
  readonly pong: (socket: UserData, payload: ArrayBuffer) => void;
  readonly close: (socket: UserData) => void;
}

/** The sockets and routes of one thread. */
export interface UwsApp {
  ws(pattern: string, behavior: Partial<UwsBehavior>): UwsApp;
  any(pattern: string, handler: (response: UwsResponse, request: UwsRequest) => void): UwsApp;
  /** Calls back with 1 when a socket opens, and with -1 when one closes without an upgrade. */
  filter(handler: (response: UwsResponse, change: number) => void): UwsApp;
  /**
   * Takes over an accepted socket. Since v20.66.0 it reports `address`, which is 4 or 16 bytes, as
   * the remote one. Earlier releases ignore that, and ask the kernel.
   */
  adoptSocket(descriptor: number, address: Uint8Array): UwsApp;
  close(): UwsApp;
}

/** The files are PEM, and are read once. */
export interface SslOptions {
  readonly ssl_ciphers: string;
  readonly cert_file_name: string;
  readonly key_file_name: string;
  /** Asks clients for a certificate. An invalid one fails the handshake; a missing one does not. */
  readonly ca_file_name?: string;
}

export interface UwsBinding {
  App(): UwsApp;
  SSLApp(options: SslOptions): UwsApp;
  readonly DISABLED: number;
}

export interface LoadFailure {
  readonly reason: string;
}

/** The official release, which users install themselves, and then the repackaging on npm. */
const PACKAGES = ['uWebSockets.js', 'uws-pack'];

/** Loads the first package that has a usable binary, or returns the reason in one short line. */
export async function loadBinding(): Promise<UwsBinding | LoadFailure> {
  // The module reads this once, when it is first loaded.
  process.env.UWS_HTTP_MAX_HEADERS_SIZE ??= String(MAX_HEADER_BYTES);
  let reason: string | undefined;
  for (const name of PACKAGES) {
    try {
      const loaded = (await import(name)) as UwsBinding & { readonly default?: UwsBinding };
      // The official release is CommonJS, so its exports are on the default export.
      const binding = typeof loaded.App === 'function' ? loaded : loaded.default;
      if (typeof binding?.App === 'function' && canAdoptSockets(binding)) return binding;
      reason ??= `${name} has no App with adoptSocket`;
    } catch (error) {
      if (codeOf(error) !== 'ERR_MODULE_NOT_FOUND') reason ??= summarize(name, messageOf(error));
    }
  }
  return { reason: reason ?? 'neither uWebSockets.js nor uws-pack is installed' };
}

function canAdoptSockets(binding: UwsBinding): boolean {
  const app = binding.App();
  app.close();
  return typeof app.adoptSocket === 'function';
}

/** The packages throw several paragraphs, which end with the error of the dynamic loader. */
function summarize(name: string, message: string): string {
  const glibc = /GLIBC_([\d.]+)' not found/.exec(message)?.[1];
  if (glibc !== undefined) return `${name} needs glibc ${glibc}`;
  const { versions, platform, arch } = process;
  return `${name} has no usable binary for Node ${versions.node} on ${platform}-${arch}`;
}
