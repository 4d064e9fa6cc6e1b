/** A store for express-session and @fastify/session. Sessions are stored as JSON text. */
import { systemClock } from '../base/clock.js';
import { ignore } from '../base/ignore.js';
import type { Client } from '../client/client.js';
import type { Ttl } from '../protocol/apiTypes.js';
import { InvalidArgumentError } from '../protocol/errors.js';
import { parseTtl } from '../protocol/requestBuilders.js';
import { type AdapterOptions, type KeyNamespace, openNamespace } from './keyNamespace.js';

/** Options of `createSessionStore`. The default prefix is `session:`. */
export interface SessionStoreOptions extends AdapterOptions {
  /** How long an idle session lives if its cookie has no expiry. Default: `'1d'`. */
  readonly ttl?: Ttl | undefined;
}

interface Session {
  /** Only express-session's own objects have it. */
  readonly id?: string;
  readonly cookie?: { readonly expires?: Date | string | null };
  readonly __fastifySessionMetadata?: { readonly generation?: string };
}

/** The base class of the store. Only that of express-session has this method, and calls it. */
type BaseStore = new () => { createSession(request: SessionRequest, data: Session): Session };

/** It has a `session` already in `reload`, and no `socket` in `load`. */
interface SessionRequest {
  readonly session?: unknown;
  readonly socket?: unknown;
}

type Callback<T = void> = (error: unknown, result?: T) => void;

function settle<T>(action: () => Promise<T>, callback: Callback<T> = () => {}): void {
  action().then((result) => callback(null, result), callback);
}

/**
 * A save cannot tell an expired session from a destroyed one. So a request first extends a session
 * that has less than this time left, and sets its true expiry when it ends.
 */
const LONGEST_REQUEST_MS = 5 * 60_000;

/** The result has `extend` if the session is about to expire. */
async function readSession(
  keys: KeyNamespace,
  id: string,
): Promise<{ data: Session | null; extend?: () => void }> {
  const key = keys.key(id);
  const found = keys.backlog.has(id) ? undefined : await keys.client.getWithMeta<string>(key);
  const data = JSON.parse(found?.value ?? 'null');
  if (found?.ttlMs === undefined || found.ttlMs >= LONGEST_REQUEST_MS) return { data };
  const options = { ifVersion: found.version };
  const extend = (): void => void keys.client.touch(key, LONGEST_REQUEST_MS, options).catch(ignore);
  return { data, extend };
}

async function readAll(keys: KeyNamespace): Promise<Record<string, Session>> {
  const sessions: [string, Session][] = [];
  for await (const [id, text] of keys.entries()) sessions.push([id, JSON.parse(`${text}`)]);
  return Object.fromEntries(sessions);
}

/** Each failed attempt means that another request saved the session, or that a replica lags. */
const MAX_ATTEMPTS = 100;

/** Replaces a session, unless it was destroyed or regenerated since it was read as `generation`. */
async function replaceSession(
  keys: KeyNamespace,
  id: string,
  generation: string,
  text: string,
  ttlMs: number,
): Promise<void> {
  for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
    const found = keys.backlog.has(id)
      ? undefined
      : await keys.client.getWithMeta<string>(keys.key(id), { nearCache: false });
    const stored: Session | undefined = found && JSON.parse(found.value);
    if (!found || (stored?.__fastifySessionMetadata?.generation ?? id) !== generation) {
      const error = new Error('the session was destroyed or regenerated');
      throw Object.assign(error, { code: 'ENOENT' });
    }
    if (await keys.set(id, text, ttlMs, { ifVersion: found.version, keepInOutage: true })) return;
  }
  throw new Error(`the session was not saved: it changed during each of ${MAX_ATTEMPTS} attempts`);
}

/**
 * Creates the `store` option of express-session or @fastify/session. `session` is that module: the
 * store must extend the `Store` class of the application's own copy. Throws `InvalidArgumentError`.
 */
export function createSessionStore<S extends object>(
  session: { readonly Store: abstract new () => S },
  client: Client,
  options?: SessionStoreOptions,
): S;
/** The types of @fastify/session declare its `Store` class as an instance. */
export function createSessionStore<S extends { readonly compareAndSet: unknown }>(
  session: { readonly Store: S },
  client: Client,
  options?: SessionStoreOptions,
): S;
export function createSessionStore(
  session: { readonly Store: unknown },
  client: Client,
  options?: SessionStoreOptions,
): object {
  if (typeof session?.Store !== 'function') {
    throw new InvalidArgumentError(
      'the first argument must be express-session or @fastify/session',
    );
  }
  const keys = openNamespace(client, options, 'session:', ['ttl']);
  const idleMs = parseTtl(options?.ttl ?? '1d') ?? Number.POSITIVE_INFINITY;
  const ttlMsOf = ({ cookie }: Session): number =>
    cookie?.expires ? new Date(cookie.expires).getTime() - systemClock.nowMs() : idleMs;
  return new (storeClassOf(session.Store as BaseStore, keys, ttlMsOf))();
}

function storeClassOf(
  Store: BaseStore,
  keys: KeyNamespace,
  ttlMsOf: (data: Session) => number,
): BaseStore {
  /** The objects that stand for a stored session, with its id. Saving one cannot undo a logout. */
  const storedIds = new WeakMap<Session, string | undefined>();
  const extensions = new WeakMap<Session, () => void>();

  return class OrlopSessionStore extends Store {
    get(id: string, callback: Callback<Session | null>): void {
      settle(async () => {
        const { data, extend } = await readSession(keys, id);
        if (data === null) return null;
        storedIds.set(data, id);
        // @fastify/session checks the expiry of the cookie itself, and does not show its request.
        if (!('createSession' in Store.prototype)) extend?.();
        else if (extend !== undefined) extensions.set(data, extend);
        return data;
      }, callback);
    }

    /** express-session copies the result of `get` into an object of its own. */
    override createSession(request: SessionRequest, data: Session): Session {
      // A session that the application only polls must still expire.
      if (request.socket !== undefined && request.session === undefined) extensions.get(data)?.();
      const session = super.createSession(request, data);
      storedIds.set(session, storedIds.get(data));
      return session;
    }

    /** A session that has ended is dropped silently, since an error would break the response. */
    set(id: string, data: Session, callback?: Callback): void {
      settle(async () => {
        const options = { ifPresent: storedIds.get(data) === id, keepInOutage: true };
        await keys.set(id, JSON.stringify(data), ttlMsOf(data), options);
        if (data.id === id) storedIds.set(data, id);
      }, callback);
    }

    /** @fastify/session calls this instead of `set` for a session that it has read. */
    compareAndSet(id: string, generation: string, data: Session, callback?: Callback): void {
      const save = async (): Promise<void> =>
        replaceSession(keys, id, generation, JSON.stringify(data), ttlMsOf(data));
      settle(save, callback);
    }

    /** Does not write the data, so it neither undoes a concurrent change nor a logout. */
    touch(id: string, data: Session, callback?: Callback): void {
      settle(async () => keys.touch(id, ttlMsOf(data)), callback);
    }

    destroy(id: string, callback?: Callback): void {
      settle(async () => void (await keys.delete(id)), callback);
    }

    all(callback: Callback<Record<string, Session>>): void {
      settle(() => readAll(keys), callback);
    }

    length(callback: Callback<number>): void {
      settle(async () => (await keys.names()).length, callback);
    }

    clear(callback?: Callback): void {
      settle(() => keys.clear(), callback);
    }
  };
}
