/**
 * Hands the TCP sockets that the main thread accepts to worker threads, round-robin. It knows
 * nothing of the protocol, so any port can use it.
 *
 * Node before 26 cannot post a socket to a worker, and `reusePort` is missing in Node 20 and on
 * macOS. What works everywhere is to duplicate the file descriptor before anything is read, close
 * the original, and post the number. Node has no binding for that, so it needs koffi.
 *
 *   main thread   accept ─ duplicate ─ post ─▶
 *   worker                                   ◀─ acknowledge ─ serve
 */
import { closeSync } from 'node:fs';
import { createServer, type Server, type Socket } from 'node:net';
import { MessageChannel, type MessagePort } from 'node:worker_threads';
import { loadNativeFunction } from '../../base/ffi.js';
import { DirectSocket, descriptorOf } from '../../sockets/directSocket.js';
import { listenOn } from './listenOn.js';

/** The command of fcntl(2). Unlike dup(2), it keeps child processes from inheriting the socket. */
const F_DUPFD_CLOEXEC: Partial<Record<NodeJS.Platform, number>> = { linux: 1030, darwin: 67 };

/** Returns a new descriptor for the same socket, or -1 if the process has too many open. */
type Duplicate = (descriptor: number) => number;

function loadDuplicate(): Duplicate | undefined {
  const command = F_DUPFD_CLOEXEC[process.platform];
  if (command === undefined) return undefined;
  const fcntl = loadNativeFunction('int fcntl(int descriptor, int command, ...)');
  return fcntl && ((descriptor) => fcntl(descriptor, command, 'int', 0));
}

/** Whether sockets can be handed to worker threads: on Linux and macOS, with koffi installed. */
export function canHandOffSockets(): boolean {
  return loadDuplicate() !== undefined;
}

interface Receiver {
  readonly port: MessagePort;
  /** Descriptors posted but not yet acknowledged, oldest first. */
  readonly inTransit: number[];
}

/** The main thread's side. Sockets allow half-open connections and have Nagle's algorithm off. */
export class SocketDistributor {
  readonly #server: Server;
  readonly #serveLocally: (socket: Socket) => void;
  #duplicate: Duplicate | undefined;
  #receivers: Receiver[] = [];
  /** Also those that are detached, which may be attached again. */
  readonly #known = new WeakMap<MessagePort, Receiver>();
  #next = 0;

  /** `serveLocally` gets the sockets that are accepted while no worker is attached. */
  constructor(serveLocally: (socket: Socket) => void) {
    this.#serveLocally = serveLocally;
    const options = { pauseOnConnect: true, allowHalfOpen: true, noDelay: true };
    this.#server = createServer(options, (socket) => this.#distribute(socket));
    // A failed accept loses one connection, which is no reason to stop the process.
    this.#server.on('error', () => {});
  }

  /** Resolves with the bound port. Rejects with `InputError`. */
  listen(host: string, port: number): Promise<number> {
    return listenOn(this.#server, { host, port, inUseMessage: 'the port is in use' });
  }

  /** Starts handing sockets to the `target` of a `receiveSockets`. Needs `canHandOffSockets`. */
  attach(port: MessagePort): void {
    this.#duplicate ??= loadDuplicate();
    if (this.#duplicate === undefined) throw new Error('sockets cannot be handed off here');
    this.#receivers.push(this.#known.get(port) ?? this.#addReceiver(port));
  }

  #addReceiver(port: MessagePort): Receiver {
    const inTransit: number[] = [];
    const receiver = { port, inTransit };
    this.#known.set(port, receiver);
    port.on('message', () => inTransit.shift());
    port.once('close', () => {
      this.detach(port);
      // The worker never saw these, so their clients would wait forever.
      for (const descriptor of inTransit) closeSync(descriptor);
    });
    return receiver;
  }

  /** Stops handing sockets to a worker. Those already in transit still arrive. */
  detach(port: MessagePort): void {
    this.#receivers = this.#receivers.filter((receiver) => receiver.port !== port);
  }

  /** Stops accepting. Open sockets are not affected. */
  stop(): void {
    this.#server.close();
  }

  #distribute(socket: Socket): void {
    if (this.#next >= this.#receivers.length) this.#next = 0;
    const receiver = this.#receivers[this.#next++];
    if (receiver === undefined) {
      this.#serveLocally(socket);
      socket.resume();
      return;
    }
    const descriptor = this.#duplicate?.(descriptorOf(socket)) ?? -1;
    socket.destroy();
    if (descriptor < 0) return;
    receiver.inTransit.push(descriptor);
    receiver.port.postMessage(descriptor);
  }
}

/** A worker's side. */
export interface SocketReceiver {
  /** To be transferred to the main thread, for `SocketDistributor.attach`. */
  readonly target: MessagePort;
  /** Stops receiving. The main thread closes the sockets in transit. */
  close(): void;
}

/** Calls `serve` with each socket that is handed to this thread. */
export function receiveSockets(serve: (socket: DirectSocket) => void): SocketReceiver {
  const { port1: port, port2: target } = new MessageChannel();
  let isClosed = false;
  port.on('message', (descriptor: number) => {
    // Queued messages still arrive after `close`, when they can no longer be acknowledged.
    if (isClosed) return;
    // Acknowledge first: if both threads closed the descriptor, one might close another file.
    port.postMessage(undefined);
    serve(new DirectSocket(descriptor));
  });
  const close = (): void => {
    isClosed = true;
    port.close();
  };
  return { target, close };
}
