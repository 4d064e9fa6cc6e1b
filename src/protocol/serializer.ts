/** The public types of the `serializer` option. `docs/guides/serializers.md` is the guide. */

/** Converts values of the type `T` to bytes and back. Both functions are synchronous. */
export interface Serializer<T = unknown> {
  /**
   * Names the format: 1 to 255 ASCII letters, digits, `_`, `.`, `+` or `-`. It is stored with each
   * value, and a value with another name is never passed to `decode`. Plain bytes, which Redis
   * clients write, have no name and are passed.
   */
  readonly name: string;
  /** With `'protobuf'`, `name` is the full name of the message type. Default: `'custom'`. */
  readonly encoding?: 'custom' | 'protobuf' | undefined;
  /** Must throw for a value that `decode` would not restore. The result is copied at once. */
  encode(value: T): Uint8Array;
  /** Gets its own copy of the bytes. Must not return undefined, which stands for a miss. */
  decode(bytes: Uint8Array): T;
}

/** A built-in serializer by its name, or a `Serializer`, such as one from `orlop/protobuf`. */
export type SerializerOption<T = unknown> = 'msgpack' | 'json' | Serializer<T>;
