/**
 * One thread's server on the native listener. It peeks at the first bytes of each socket, and gives
 * a WebSocket to uWebSockets.js and everything else to `NodeServer`. That serves WebSockets too, so
 * it gets every socket in doubt.
 *
 * Node cannot wait for bytes without reading them, so a silent socket is polled. With TLS, the ALPN
 * names decide: only the Node client offers `orlop.v1`, and keeps its records small enough for
 * uWebSockets.js. A socket that the app cannot take yet is polled too.
 */
import type { Socket } from 'node:net';
import type { Timer } from '../../../base/timers.js';
import type { TlsCredentials } from '../../../security/tlsFiles.js';
import { type Purpose, purposeOfPlainText, purposeOfTls } from '../firstBytes.js';
import type { SocketServer } from '../listener.js';
import { NodeServer } from '../node/nodeServer.js';
import { type AppDeps, createApp, type WebSocketApp } from './uwsApp.js';

/** Node cannot wait for bytes without reading them, so a silent socket is polled for this long. */
const MAX_WAIT_MS = 1000;
const MAX_POLL_INTERVAL_MS = 16;

export class NativeServer implements SocketServer {
  readonly #deps: AppDeps;
  readonly #node: NodeServer;
  readonly #purposeOf: (bytes: string) => Purpose;
  /** By descriptor, the next poll of each socket whose purpose is not yet known. */
  readonly #waiting = new Map<number, Timer>();
  #app: WebSocketApp;
  /** An app cannot change its certificate, so those before a reload keep their open sockets. */
  readonly #earlierApps: WebSocketApp[] = [];

  /** Throws `InputError` if `tls` cannot be used. */
  constructor(deps: AppDeps, tls?: TlsCredentials) {
    this.#deps = deps;
    this.#app = createApp(deps, tls);
    this.#node = new NodeServer(deps.thread, tls);
    this.#purposeOf = tls === undefined ? purposeOfPlainText : purposeOfTls;
  }

  serve(socket: Socket): void {
    this.#node.serve(socket);
  }

  adopt(descriptor: number): void {
    this.#route(descriptor, 0);
  }

  #route(descriptor: number, waitedMs: number): void {
    const { calls } = this.#deps;
    const bytes = calls.peek(descriptor);
    const purpose = bytes === undefined ? 'other' : this.#purposeOf(bytes);
    const address = purpose === 'websocket' ? calls.remoteAddress(descriptor) : undefined;
    if (address !== undefined && this.#app.tryAdopt(descriptor, address, bytes ?? '')) return;
    const mayWait = purpose === 'incomplete' || address !== undefined;
    if (!mayWait || !this.#tryWait(descriptor, waitedMs)) this.#node.adopt(descriptor);
  }

  /** A waiting socket counts as open. It may not use the reserve, whose rules need its address. */
  #tryWait(descriptor: number, waitedMs: number): boolean {
    const { reserve, timers } = this.#deps.thread;
    if (waitedMs >= MAX_WAIT_MS || !reserve.tryAddClientSocket()) return false;
    // A poll adds at most a quarter to the client's own delay.
    const delayMs = Math.min(MAX_POLL_INTERVAL_MS, Math.max(1, Math.floor(waitedMs / 4)));
    const timer = timers.after(delayMs, () => {
      this.#stopWaiting(descriptor);
      this.#route(descriptor, waitedMs + delayMs);
    });
    this.#waiting.set(descriptor, timer);
    return true;
  }

  #stopWaiting(descriptor: number): void {
    this.#waiting.delete(descriptor);
    this.#deps.thread.reserve.removeSocket();
  }

  replaceTls(tls: TlsCredentials): void {
    const app = createApp(this.#deps, tls);
    this.#node.replaceTls(tls);
    this.#earlierApps.push(this.#app);
    this.#app = app;
  }

  close(): void {
    for (const [descriptor, timer] of this.#waiting) {
      timer.cancel();
      this.#stopWaiting(descriptor);
      // It is closed with the others below.
      this.#node.adopt(descriptor);
    }
    this.#node.close();
    for (const app of [...this.#earlierApps, this.#app]) app.close();
  }
}
