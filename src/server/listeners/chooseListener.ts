/** Selects the listener implementation, and loads uWebSockets.js only if it is used. */
import { InputError } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import type { Config } from '../../config/config.js';
import type { TlsCredentials } from '../../security/tlsFiles.js';
import type { ServerThread } from '../serverThread.js';
import { Listener, type ListenerName, type SocketServer } from './listener.js';
import { NodeServer } from './node/nodeServer.js';
import { canHandOffSockets } from './socketHandOff.js';
import { type LoadFailure, loadBinding } from './uws/binding.js';
import { InputSampler } from './uws/hiddenInput.js';
import { NativeServer } from './uws/nativeServer.js';
import { createSocketBuffers } from './uws/socketBuffers.js';
import { loadSocketCalls } from './uws/socketCalls.js';

/** Creates both sides of one kind of listener. */
export interface ListenerFactory {
  readonly name: ListenerName;
  /** `thread` gets the sockets accepted while no I/O thread is attached. */
  forMainThread(thread: ServerThread, tls?: TlsCredentials): Listener;
  forIoThread(thread: ServerThread, tls?: TlsCredentials): SocketServer;
}

export interface ListenerChoice {
  readonly factory: ListenerFactory;
  /** The number of I/O threads: as configured, or 0 if sockets cannot be handed to them. */
  readonly threads: number;
}

const NEEDS_KOFFI = 'the koffi package, on Linux or macOS';

const PORTABLE: ListenerFactory = {
  name: 'portable',
  forMainThread: (thread, tls) => new Listener(new NodeServer(thread, tls)),
  forIoThread: (thread, tls) => new NodeServer(thread, tls),
};

async function loadNative(): Promise<ListenerFactory | LoadFailure> {
  const calls = canHandOffSockets() ? loadSocketCalls() : undefined;
  if (calls === undefined) return { reason: `the native listener needs ${NEEDS_KOFFI}` };
  const binding = await loadBinding();
  if ('reason' in binding) return binding;
  const createServer = (thread: ServerThread, tls?: TlsCredentials): SocketServer => {
    const { clock, timers, pipeline, limits } = thread;
    const onBuffered = (bytes: number): void => pipeline.memory?.onBuffered(bytes);
    const sampler = new InputSampler({ clock, timers, onBuffered });
    const buffers = createSocketBuffers(limits);
    return new NativeServer({ binding, calls, thread, buffers, sampler }, tls);
  };
  return {
    name: 'native',
    forMainThread(thread, tls) {
      const listener = new Listener(createServer(thread, tls));
      if (!thread.refusesClients) listener.attachSelf();
      return listener;
    },
    forIoThread: createServer,
  };
}

/** Throws `InputError` if the listener is `native` and cannot be used. */
export async function loadListener(name: ListenerName): Promise<ListenerFactory> {
  const loaded = name === 'portable' ? PORTABLE : await loadNative();
  if ('name' in loaded) return loaded;
  throw new InputError(
    `cannot use --listener native: ${loaded.reason}; use auto, or see docs/operating/install.md`,
  );
}

/** Applies the `listener` and `threads` settings to this platform. Throws `InputError`. */
export async function chooseListener(config: Config, log: Logger): Promise<ListenerChoice> {
  const { listener, threads } = config;
  const factory = await (listener === 'auto' ? detectListener(log) : loadListener(listener));
  if (threads === 0 || canHandOffSockets()) return { factory, threads };
  log.warn({}, `serving on the main thread: I/O threads need ${NEEDS_KOFFI}`);
  return { factory, threads: 0 };
}

async function detectListener(log: Logger): Promise<ListenerFactory> {
  const loaded = await loadNative();
  if ('name' in loaded) return loaded;
  log.info({ reason: loaded.reason }, 'using the portable listener');
  return PORTABLE;
}
