/** Selects the listener implementation, and loads only the one that is used. */
import { InputError } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import type { Config } from '../../config/config.js';
import type { TlsCredentials } from '../../security/tlsFiles.js';
import type { ServerThread } from '../serverThread.js';
import type { Listener, ListenerName, ThreadListener } from './listener.js';
import { canHandOffSockets } from './socketHandOff.js';
import { isBinding, loadBinding, type UwsBinding } from './uws/binding.js';
import { ThreadApps } from './uws/uwsApp.js';
import { UwsListener } from './uws/uwsListener.js';

/** Creates both sides of one kind of listener. */
export interface ListenerFactory {
  readonly name: ListenerName;
  /** `thread` gets the sockets accepted while no I/O thread is attached. */
  forMainThread(thread: ServerThread, tls?: TlsCredentials): Listener;
  forIoThread(thread: ServerThread, tls?: TlsCredentials): ThreadListener;
}

export interface ListenerChoice {
  readonly factory: ListenerFactory;
  /** The number of I/O threads: as configured, or 0 if sockets cannot be handed to them. */
  readonly threads: number;
}

function nativeFactory(binding: UwsBinding): ListenerFactory {
  return {
    name: 'native',
    forMainThread: (thread, tls) => new UwsListener(binding, thread, tls),
    forIoThread(thread, tls) {
      const apps = new ThreadApps(binding, thread);
      return {
        target: apps.create(tls).getDescriptor(),
        replaceTls: (next) => apps.create(next).getDescriptor(),
        close: () => apps.close(),
      };
    },
  };
}

/** Throws `InputError` if the listener is `native` and uWebSockets.js does not load. */
export async function loadListener(name: ListenerName): Promise<ListenerFactory> {
  if (name === 'portable') {
    const { NodeListener, serveHandedSockets } = await import('./node/nodeListener.js');
    const forMainThread = (thread: ServerThread, tls?: TlsCredentials): Listener =>
      new NodeListener(thread, tls);
    return { name, forMainThread, forIoThread: serveHandedSockets };
  }
  const loaded = await loadBinding();
  if (isBinding(loaded)) return nativeFactory(loaded);
  throw new InputError(
    `cannot use --listener native: ${loaded.reason}; use auto, or see docs/guides/node-versions.md`,
  );
}

/** Applies the `listener` and `threads` settings to this platform. Throws `InputError`. */
export async function chooseListener(config: Config, log: Logger): Promise<ListenerChoice> {
  const { listener, threads } = config;
  const factory = await loadListener(
    listener === 'auto' ? await detectListener(config, log) : listener,
  );
  if (factory.name === 'native' || threads === 0 || canHandOffSockets())
    return { factory, threads };
  log.warn({}, 'serving on the main thread: I/O threads need the koffi package, on Linux or macOS');
  return { factory, threads: 0 };
}

async function detectListener({ httpIdleTimeoutMs }: Config, log: Logger): Promise<ListenerName> {
  // The idle timeout of uWebSockets.js is a constant of its binary.
  const loaded =
    httpIdleTimeoutMs === undefined ? await loadBinding() : { reason: 'http-idle-timeout is set' };
  if (isBinding(loaded)) return 'native';
  log.info({ reason: loaded.reason }, 'using the portable listener');
  return 'portable';
}
