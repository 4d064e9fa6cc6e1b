/**
 * Hands the TCP sockets that the main thread accepts to worker threads, round-robin. It knows
 * nothing of the protocol, so any port can use it.
 *
 * Node before 26 cannot post a socket to a worker, and `reusePort` is missing in Node 20 and on
 * macOS. What works everywhere is to duplicate the file descriptor before anything is read, close
 * the original, and post the number. Node has no binding for that, so it needs koffi.
 *
 * The worker counts the descriptors that it has taken in shared memory, so that the main thread can
 * close the others when the worker ends, and is not woken for each one.
 */
import { closeSync } from 'node:fs';
import { createServer, type Server, type Socket } from 'node:net';
import { MessageChannel, type MessagePort } from 'node:worker_threads';
import { loadNativeFunction } from '../../base/ffi.js';
import { ignore } from '../../base/ignore.js';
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
  /** One word of shared memory: how many of `inTransit` the worker has taken since it was read. */
  readonly taken: Int32Array;
  /** The descriptors that were posted, oldest first. */
  readonly inTransit: number[];
}

/** Node's native side of an accepted socket, and of a server. */
interface SocketHandle {
  readonly fd: number;
  setNoDelay(isOn: boolean): void;
  close(): void;
}
interface ServerHandle {
  onconnection?: (status: number, socket: SocketHandle) => void;
}

function forgetTaken({ taken, inTransit }: Receiver): void {
  inTransit.splice(0, Atomics.exchange(taken, 0, 0));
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
  /** The sockets that have been accepted since `hold`. */
  #held: Socket[] | undefined;

  /** `serveLocally` gets the sockets that are accepted while no worker is attached. */
  constructor(serveLocally: (socket: Socket) => void) {
    this.#serveLocally = serveLocally;
    const options = { pauseOnConnect: true, allowHalfOpen: true, noDelay: true };
    this.#server = createServer(options, (socket) => this.#distribute(socket));
    // A failed accept loses one connection, which is no reason to stop the process.
    this.#server.on('error', () => {});
  }

  /** Resolves with the bound port. Rejects with `InputError`. */
  async listen(host: string, port: number): Promise<number> {
    const bound = await listenOn(this.#server, host, port);
    this.#bypassSockets();
    return bound;
  }

  /**
   * Hands a connection off before Node makes a `Socket` for it, which costs more than the rest of
   * this thread's work on it. This uses a private part of Node, and only saves time.
   */
  #bypassSockets(): void {
    const { _handle: server } = this.#server as Server & { readonly _handle?: ServerHandle | null };
    const makeSocket = server?.onconnection?.bind(server);
    if (!server || makeSocket === undefined) return;
    server.onconnection = (status, socket) => {
      if (status !== 0 || this.#receivers.length === 0 || this.#held)
        return makeSocket(status, socket);
      socket.setNoDelay(true);
      this.#handOff(socket.fd, () => socket.close());
    };
  }

  /** Starts handing sockets to the `target` of a `receiveSockets`. Needs `canHandOffSockets`. */
  attach(port: MessagePort): void {
    this.#duplicate ??= loadDuplicate();
    if (this.#duplicate === undefined) throw new Error('sockets cannot be handed off here');
    this.#receivers.push(this.#known.get(port) ?? this.#addReceiver(port));
  }

  #addReceiver(port: MessagePort): Receiver {
    const taken = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
    const receiver: Receiver = { port, taken, inTransit: [] };
    this.#known.set(port, receiver);
    port.postMessage(taken);
    // A port reports that it has closed only while it is listened to.
    port.on('message', ignore);
    port.once('close', () => {
      this.detach(port);
      forgetTaken(receiver);
      // The worker never saw these, so their clients would wait forever.
      for (const descriptor of receiver.inTransit) closeSync(descriptor);
    });
    return receiver;
  }

  /** Stops handing sockets to a worker. Those already in transit still arrive. */
  detach(port: MessagePort): void {
    this.#receivers = this.#receivers.filter((receiver) => receiver.port !== port);
  }

  /** Until `release`, accepted sockets are not read, so that their first requests wait. */
  hold(): void {
    this.#held ??= [];
  }

  release(): void {
    const held = this.#held ?? [];
    this.#held = undefined;
    for (const socket of held) this.#distribute(socket);
  }

  /** Stops accepting, and closes the held sockets. Those that are served are not affected. */
  stop(): void {
    this.#server.close();
    for (const socket of this.#held?.splice(0) ?? []) socket.destroy();
  }

  #distribute(socket: Socket): void {
    if (this.#held) this.#held.push(socket);
    else if (this.#receivers.length > 0)
      this.#handOff(descriptorOf(socket), () => socket.destroy());
    else {
      this.#serveLocally(socket);
      socket.resume();
    }
  }

  /** Needs a receiver. */
  #handOff(original: number, closeOriginal: () => void): void {
    if (this.#next >= this.#receivers.length) this.#next = 0;
    const receiver = this.#receivers[this.#next++] as Receiver;
    const descriptor = this.#duplicate?.(original) ?? -1;
    closeOriginal();
    if (descriptor < 0) return;
    forgetTaken(receiver);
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
export function receiveSockets(serve: (socket: DirectSocket) => void, readBuffer?: Uint8Array) {
  return receiveDescriptors((descriptor) => serve(new DirectSocket(descriptor, readBuffer)));
}

/** Like `receiveSockets`, but `adopt` gets the bare descriptor, and has to close it. */
export function receiveDescriptors(adopt: (descriptor: number) => void): SocketReceiver {
  const { port1: port, port2: target } = new MessageChannel();
  let isClosed = false;
  port.once('message', (taken: Int32Array) =>
    port.on('message', (descriptor: number) => {
      // Queued messages still arrive after `close`, when the main thread may have closed them.
      if (isClosed) return;
      // Count it first: if both threads closed the descriptor, one might close another file.
      Atomics.add(taken, 0, 1);
      adopt(descriptor);
    }),
  );
  const close = (): void => {
    isClosed = true;
    port.close();
  };
  return { target, close };
}
