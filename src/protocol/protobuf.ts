/**
 * The protobuf serializer (`orlop/protobuf`). It has an entry point of its own, because
 * `@bufbuild/protobuf` is an optional peer dependency.
 */
import {
  type DescMessage,
  fromBinary,
  isMessage,
  type MessageShape,
  toBinary,
} from '@bufbuild/protobuf';
import type { Serializer } from './serializer.js';

type Fields = Readonly<Record<string, unknown>>;

const isObject = (value: unknown): value is Fields => typeof value === 'object' && value !== null;

/** The path to the first part of `given` that differs in `decoded`; undefined if there is none. */
function findChange(given: unknown, decoded: unknown): string | undefined {
  if (typeof given === 'number') {
    // A `float` field has 32 bits by its declaration.
    return given === decoded || Object.is(Math.fround(given), decoded) ? undefined : '';
  }
  if (!isObject(given) || !isObject(decoded)) return given === decoded ? undefined : '';
  if (ArrayBuffer.isView(given)) return ArrayBuffer.isView(decoded) ? undefined : '';
  if (Object.prototype.toString.call(given) !== Object.prototype.toString.call(decoded)) return '';
  for (const [name, field] of Object.entries(given)) {
    // Unknown fields are bytes, which are written as they are.
    if (field === undefined || name === '$unknown') continue;
    const path = findChange(field, decoded[name]);
    if (path !== undefined) return `${Array.isArray(given) ? `[${name}]` : `.${name}`}${path}`;
  }
  return undefined;
}

/**
 * A serializer for the messages of one type, given its schema as `protoc-gen-es` generates it:
 *
 *   const users = client.withSerializer(protobuf(UserSchema));
 *   await users.set('user:7', create(UserSchema, { name: 'Ada' }));
 *   const user = await users.get('user:7');      // User | undefined
 *
 * A write is refused with `InvalidArgumentError` unless its value is a message of this type whose
 * fields all come back as they are.
 */
export function protobuf<Schema extends DescMessage>(
  schema: Schema,
): Serializer<MessageShape<Schema>> {
  if (schema?.kind !== 'message')
    throw new TypeError('protobuf() needs the schema of a message, such as UserSchema');
  return {
    name: schema.typeName,
    encoding: 'protobuf',
    encode(message) {
      if (!isMessage(message, schema))
        throw new TypeError('it is not a message of this type; make one with create(schema, …)');
      const bytes = toBinary(schema, message);
      // `toBinary` converts values of the wrong type, and skips properties that are not fields.
      const path = findChange(message, fromBinary(schema, bytes));
      if (path === undefined) return bytes;
      throw new TypeError(`value${path} is not a field, or does not fit the field's type`);
    },
    decode: (bytes) => fromBinary(schema, bytes),
  };
}
