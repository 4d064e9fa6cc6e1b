import type { Runtime as BaseRuntime } from '../base/runtime.js';
import type { SocketFactory } from './socket.js';

/** The client's platform dependencies, injected for browsers and tests. */
export interface Runtime extends BaseRuntime {
  readonly openSocket: SocketFactory;
}
