/** Reads untrusted JSON, and writes decoded values, which may contain types that JSON lacks. */

/** Returns undefined if the source is not JSON, or if its bytes are not UTF-8. */
export function tryParseJson(source: string | Uint8Array): unknown {
  try {
    if (typeof source === 'string') return JSON.parse(source);
    return JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(source));
  } catch {
    return undefined;
  }
}

function base64Of(buffer: ArrayBufferLike, at = 0, length = buffer.byteLength): string {
  return Buffer.from(buffer, at, length).toString('base64');
}

/** The JSON form of one part of a value; `serialized` is the result of its `toJSON`, if any. */
function jsonFormOf(value: unknown, serialized: unknown): unknown {
  if (typeof value === 'bigint') return value.toString();
  if (typeof value !== 'object') return serialized;
  if (value instanceof Uint8Array || value instanceof DataView) {
    return base64Of(value.buffer, value.byteOffset, value.byteLength);
  }
  if (value instanceof ArrayBuffer) return base64Of(value);
  if (value instanceof Set || ArrayBuffer.isView(value)) return [...(value as Iterable<unknown>)];
  if (value instanceof RegExp) return String(value);
  if (!(value instanceof Map)) return serialized;
  const hasStringKeys = [...value.keys()].every((key) => typeof key === 'string');
  return hasStringKeys ? Object.fromEntries(value) : [...value];
}

/**
 * Like `JSON.stringify`, but bigints and regular expressions become strings, bytes base64, and sets
 * and typed arrays become arrays. A `Map` becomes an object if all its keys are strings, and
 * otherwise an array of pairs. Throws `RangeError` once the keys and strings exceed `maxTextLength`
 * UTF-16 code units in total.
 */
export function toJsonText(
  value: unknown,
  indent = 0,
  maxTextLength = Number.POSITIVE_INFINITY,
): string {
  let textLength = 0;
  // A replacer receives the result of `toJSON`, so the original value is read from its holder.
  function replace(this: Readonly<Record<string, unknown>>, key: string, serialized: unknown) {
    const form = jsonFormOf(this[key], serialized);
    textLength +=
      (Array.isArray(this) ? 0 : key.length) + (typeof form === 'string' ? form.length : 0);
    if (textLength > maxTextLength) throw new RangeError('the JSON text is too long');
    return form;
  }
  return JSON.stringify(value, replace, indent) ?? 'null';
}
