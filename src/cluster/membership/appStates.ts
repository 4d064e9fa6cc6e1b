/**
 * Application state, as in Cassandra's gossip: one small versioned value per topic, spread to all
 * nodes. The highest version wins.
 */
import { APP_STATE_MAX, type AppState } from './message.js';

/** Receives a topic's value whenever its version increases. */
export type AppStateListener = (version: number, bytes: Uint8Array, from: string) => void;

/** The latest known value of each topic. */
export class AppStates {
  readonly #values = new Map<number, AppState>();
  readonly #listeners = new Map<number, AppStateListener>();

  /** The values of all topics. */
  all(): AppState[] {
    return [...this.#values.values()];
  }

  /** Sets the listener of a topic. */
  listen(topic: number, listener: AppStateListener): void {
    this.#listeners.set(topic, listener);
  }

  /** Stores a value if it is newer, and returns whether it was. */
  merge(appState: AppState): boolean {
    const known = this.#values.get(appState.topic);
    if (known !== undefined && known.version >= appState.version) return false;
    if (appState.bytes.length > APP_STATE_MAX)
      throw new RangeError(`application state of ${appState.bytes.length} bytes is too long`);
    this.#values.set(appState.topic, { ...appState, bytes: Uint8Array.from(appState.bytes) });
    return true;
  }

  /** Passes a value to its topic's listener. */
  notify({ topic, version, bytes, from }: AppState): void {
    this.#listeners.get(topic)?.(version, bytes, from);
  }
}
