/** Replies of Redis commands, independent of the protocol version that will encode them. */

export type RespVersion = 2 | 3;

/**
 * `null` is a null bulk string, a number or bigint an integer, bytes or a string (as UTF-8) a bulk
 * string. The tagged types are those of RESP3; `ReplyWriter` lowers them to RESP2 as Redis does.
 */
export type Reply =
  | null
  | number
  | bigint
  | string
  | Uint8Array
  | readonly Reply[]
  | { readonly type: 'status' | 'error' | 'verbatim'; readonly text: string }
  | { readonly type: 'double'; readonly value: number }
  | { readonly type: 'boolean'; readonly value: boolean }
  | { readonly type: 'nullArray' }
  /** The keys and values of a `map` alternate. */
  | { readonly type: 'map' | 'set' | 'push'; readonly items: readonly Reply[] }
  /** An array of bulk strings that are parts of `bytes`, with the start and the end of each. */
  | { readonly type: 'ranges'; readonly bytes: Uint8Array; readonly bounds: ArrayLike<number> };

/** Thrown by a command to reply with an error. The message starts with a code, such as `ERR`. */
export class ReplyError extends Error {
  override readonly name = 'ReplyError';
}

export const status = (text: string): Reply => ({ type: 'status', text });
export const error = (text: string): Reply => ({ type: 'error', text });
export const verbatim = (text: string): Reply => ({ type: 'verbatim', text });
export const double = (value: number): Reply => ({ type: 'double', value });
export const map = (items: readonly Reply[]): Reply => ({ type: 'map', items });
export const set = (items: readonly Reply[]): Reply => ({ type: 'set', items });
export const push = (items: readonly Reply[]): Reply => ({ type: 'push', items });

export const OK = status('OK');
export const NULL_ARRAY: Reply = { type: 'nullArray' };

export const WRONG_TYPE = 'WRONGTYPE Operation against a key holding the wrong kind of value';
/** Ends the errors for keys that may be on different nodes. */
export const SLOT_ADVICE = 'use a hash tag, or a database in --unsharded-databases';
export const SYNTAX_ERROR = 'ERR syntax error';
