import type { Key } from '../protocol/apiTypes.js';
import type { OrlopError } from '../protocol/errors.js';

/** Events of the client, passed to `onEvent`. Handling them is optional. */
export type ClientEvent =
  | {
      /** A connection completed its handshake. */
      readonly type: 'connected';
      readonly url: string;
      /** The node's product name and version, such as `orlop/0.1.0`. */
      readonly server: string;
    }
  | {
      /** A connection was lost or an attempt failed; the client will retry. */
      readonly type: 'disconnected';
      readonly url: string;
      readonly error: OrlopError;
      /** Failures since the last stable connection. */
      readonly attempt: number;
      /** Delay before the next attempt, in milliseconds. */
      readonly retryInMs: number;
    }
  | {
      /** A permanent failure, such as an invalid token: all calls are rejected from now on. */
      readonly type: 'failed';
      readonly error: OrlopError;
    }
  | {
      /** Cluster membership or key ownership changed. */
      readonly type: 'topology';
      /** The topology version. */
      readonly version: number;
      /** The names of the member nodes. */
      readonly nodes: readonly string[];
    }
  | {
      /** `getOrSet` could not store or refresh a value, and no call rejects with that error. */
      readonly type: 'storeFailed';
      readonly key: Key;
      readonly error: OrlopError;
    }
  | {
      /** `close` has completed. */
      readonly type: 'closed';
    };

/** Receives client events. Exceptions and rejections are ignored. */
export type EventListener = (event: ClientEvent) => void;

/** Wraps `listener` so that its exceptions and rejections cannot break the client. */
export function safeListener(listener: EventListener | undefined): EventListener {
  return async (event) => {
    try {
      await listener?.(event);
    } catch {
      // There is no caller to report the error to.
    }
  };
}
