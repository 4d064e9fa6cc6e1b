/**
 * Adds the prefix of a tenant to the names that are no keys of the cache: those of tags, locks and
 * channels. Everything below a view sees only the whole names, as the nodes do.
 *
 * An invalid argument is returned as it is, for the code that validates it to refuse.
 */
import type { BatchLoadContext, BatchLoader } from '../loading/loadBatch.js';
import type { EntryControls, LoadContext, Loader } from '../loading/loadContext.js';
import type { Key } from '../protocol/apiTypes.js';
import { isBytes } from '../protocol/bytes.js';
import { textBytes } from '../protocol/text.js';
import type { MessageListener } from './pubSub.js';

/** `name` after `prefix`. An integer stands for its digits, and `undefined` never for its name. */
export function prefixed(prefix: string, name: Key | number | bigint): Key {
  if (prefix === '') return name as Key;
  if (typeof name === 'string') return name === '' ? name : prefix + name;
  if (typeof name === 'bigint' || Number.isSafeInteger(name)) return prefix + name;
  if (!isBytes(name) || name.length === 0) return name as Key;
  const start = textBytes(prefix);
  const key = new Uint8Array(start.length + name.length);
  key.set(start);
  key.set(name, start.length);
  return key;
}

export class Tenant {
  /** Empty outside of any tenant, where every method returns its argument. */
  readonly #prefix: string;

  constructor(prefix: string) {
    this.#prefix = prefix;
  }

  lock(name: Key): Key {
    return prefixed(this.#prefix, name);
  }

  /** For a channel or a tag. */
  name(name: string): string {
    return typeof name === 'string' ? (prefixed(this.#prefix, name) as string) : name;
  }

  pattern(pattern: string): string {
    if (typeof pattern !== 'string') return pattern;
    return prefixed(this.#prefix.replace(/[\\*?[]/g, '\\$&'), pattern) as string;
  }

  /** The application's listener gets the channel without the prefix. */
  listener<T>(listener: MessageListener<T>): MessageListener<T> {
    const { length } = this.#prefix;
    if (length === 0 || typeof listener !== 'function') return listener;
    return (message, channel) => listener(message, channel.slice(length));
  }

  /** A snapshot has the whole names already. */
  tags<T>(tags: T): T {
    if (this.#prefix === '' || !Array.isArray(tags)) return tags;
    return tags.map((tag) => this.name(tag)) as T;
  }

  options<O extends { readonly tags?: unknown } | undefined>(options: O): O {
    if (this.#prefix === '' || options?.tags === undefined) return options;
    return { ...options, tags: this.tags(options.tags) };
  }

  loader<T>(load: Loader<T>): Loader<T> {
    if (this.#prefix === '' || typeof load !== 'function') return load;
    return (context) => load(this.#context(context));
  }

  batchLoader<K, T>(load: BatchLoader<K, T>): BatchLoader<K, T> {
    if (this.#prefix === '' || typeof load !== 'function') return load;
    return (keys, context: BatchLoadContext) =>
      load(keys, {
        get signal() {
          return context.signal;
        },
        entry: (key) => this.#controls(context.entry(key)),
      });
  }

  #controls({ setTtl, addTags, skip }: EntryControls): EntryControls {
    return { setTtl, skip, addTags: (tags) => addTags(this.tags(tags)) };
  }

  #context(context: LoadContext): LoadContext {
    return {
      ...this.#controls(context),
      // A signal is costly, and so made only for a loader that asks for it.
      get signal() {
        return context.signal;
      },
    };
  }
}
