/**
 * The JSON bodies of requests for keys. The export names appear in `/openapi.json`. Import this
 * file only from modules that are loaded on first use, because zod is large.
 */
import { z } from 'zod';
import { DEFAULT_LOCK_TTL_MS, MAX_LOCK_TTL_MS, MIN_LOCK_TTL_MS } from '../../protocol/lock.js';
import { MAX_TRANSACTION_STEPS } from '../../protocol/transaction.js';
import { VALUE_ENCODINGS } from '../../protocol/typedValue.js';
import { MAX_LEASE_MS, MAX_TTL_MS } from '../../protocol/wire.js';
import { DEFAULT_LEASE_MS } from '../operations/leases.js';
import { OWNER_RULE } from '../operations/locks.js';
import { MAX_BATCH_OPERATIONS } from '../operations/operationSession.js';

/** zod checks the length last, after it has built an issue for each of millions of elements. */
function boundedArray<Item extends z.ZodType>(item: Item, max: number) {
  const cut = (list: unknown): unknown => (Array.isArray(list) ? list.slice(0, max + 1) : list);
  return z.preprocess(cut, z.array(item).max(max, `must have at most ${max} entries`));
}

function isBase64(text: string): boolean {
  // Buffer skips invalid characters, and a regular expression overflows the stack on long input.
  return Buffer.from(text, 'base64').toString('base64') === text;
}

const base64 = z
  .string()
  .refine(isBase64, 'must be padded base64')
  .meta({ contentEncoding: 'base64' });
const text = z.string().refine((it) => !/\p{Surrogate}/u.test(it), 'has a lone surrogate');
const json = z.unknown().refine((it) => it !== undefined, 'is required');

const VERSION_RULE = 'must be an unsigned 64-bit integer in a string';
const version = z
  .string(VERSION_RULE)
  .regex(/^\d{1,20}$/, { error: VERSION_RULE, abort: true })
  .refine((it) => BigInt(it) < 2n ** 64n, VERSION_RULE);

const INTEGER_RULE = 'must be an integer; beyond 2^53, a string';
const integer = z.union([z.int(), z.string().regex(/^-?\d{1,19}$/, INTEGER_RULE)], INTEGER_RULE);

const ttlMs = z.int().optional().describe(`From 1 to ${MAX_TTL_MS}. Without it, no expiry.`);
const typeName = z.string().optional().describe('Required for `protobuf` and `custom`.');
const ifVersion = version.optional().describe('Only if the key has this version.');

export const ValueInput = z.union(
  [
    z.strictObject({ encoding: z.literal('text'), data: text }),
    z.strictObject({
      encoding: z.literal('json'),
      data: json.describe('Stored without white space. Numbers must be within 2^53.'),
    }),
    z.strictObject({
      encoding: z.enum(VALUE_ENCODINGS),
      base64: base64.describe('Stored byte for byte.'),
      type_name: typeName,
    }),
  ],
  'must have an encoding, and either data (for text and json) or base64',
);

const KEY = {
  key: text.optional().describe('Required without `key_base64`.'),
  key_base64: base64.optional().describe('A binary key. It takes precedence over `key`.'),
};

function batchOf<Item extends z.ZodType<{ key?: unknown; key_base64?: unknown }>>(item: Item) {
  const keyed = item.refine((it) => (it.key ?? it.key_base64) !== undefined, 'needs a key');
  return z.strictObject({ items: boundedArray(keyed, MAX_BATCH_OPERATIONS) });
}

export const BatchGetRequest = batchOf(z.strictObject(KEY));

export const BatchSetRequest = batchOf(
  z.strictObject({
    ...KEY,
    value: ValueInput,
    ttl_ms: ttlMs,
    keep_ttl: z.boolean().optional().describe('Keeps the expiry of the old value.'),
    if_absent: z.boolean().optional(),
    if_present: z.boolean().optional(),
    if_version: ifVersion,
  }),
);

export const BatchDeleteRequest = batchOf(z.strictObject({ ...KEY, if_version: ifVersion }));

export const IncrementRequest = z.strictObject({
  delta: integer.optional().describe('A signed 64-bit integer. Default: 1.'),
  initial: integer
    .optional()
    .describe('The value of a missing key before the addition. Default: 0.'),
  ttl_ms: ttlMs.describe(`From 1 to ${MAX_TTL_MS}. Applies only if the counter is created.`),
  if_present: z.boolean().optional().describe('Does not create the counter.'),
});

const bytes = z.union([text, z.strictObject({ base64 })], 'must be text, or an object with base64');
const index = z.int().describe('From 0, or negative to count from the end.');

const unique = z
  .boolean()
  .optional()
  .describe('For a list: finds the element at any index, and fails if several have its value.');

function editOf<Type extends string, Put extends z.ZodRawShape, Name extends z.ZodType>(
  type: Type,
  put: Put,
  remove: Name,
) {
  return z.strictObject({
    type: z.literal(type),
    put: z.strictObject(put).optional().describe('The element to add or to change.'),
    remove: remove.optional().describe('The field, member or index to remove after that.'),
    expect: z
      .strictObject({ value: bytes, score: z.string().optional(), unique })
      .nullable()
      .optional()
      .describe('The element that is replaced or removed, as it was read; null if `put` is new.'),
    ttl_ms: z
      .int()
      .min(1)
      .max(MAX_TTL_MS)
      .optional()
      .describe('For a new key: needs `If-None-Match`.'),
  });
}

const LIST_ELEMENT = {
  value: bytes,
  index: z
    .union([index, z.enum(['head', 'tail'])], 'must be an integer, head or tail')
    .optional()
    .describe('The element to replace, or the end to add to. Default: `tail`.'),
};
const score = z.string().describe('A number, `inf` or `-inf`.');

export const CollectionEditRequest = z
  .discriminatedUnion('type', [
    editOf('hash', { field: bytes, value: bytes }, bytes),
    editOf('list', LIST_ELEMENT, index),
    editOf('set', { value: bytes }, bytes),
    editOf('zset', { value: bytes, score }, bytes),
    editOf('stream', { field: bytes, value: bytes }, z.string().describe('The id of an entry.')),
  ])
  .refine((it) => (it.put ?? it.remove) !== undefined, 'needs put or remove')
  .refine(
    (it) =>
      !['list', 'stream'].includes(it.type) || it.put === undefined || it.remove === undefined,
    'must not have both put and remove for a list or a stream',
  );

export const ClearRequest = z.strictObject({
  all: z.boolean().optional().describe('Clears all databases. Needs the `admin` permission.'),
});

export const ReleaseLockRequest = z.strictObject({
  owner: z.string().describe(`New for each acquisition: ${OWNER_RULE}.`),
});

const LEASE = `The lease, from ${MIN_LOCK_TTL_MS} to ${MAX_LOCK_TTL_MS}.`;

export const RenewLockRequest = ReleaseLockRequest.extend({ ttl_ms: z.int().describe(LEASE) });

export const AcquireLockRequest = ReleaseLockRequest.extend({
  ttl_ms: z.int().optional().describe(`${LEASE} Default: ${DEFAULT_LOCK_TTL_MS}.`),
  wait: z
    .boolean()
    .optional()
    .describe('Joins the queue, and waits for up to a second. After a 412, ask again at once.'),
});

export const AcquireLeaseRequest = z.strictObject({
  ttl_ms: z
    .int()
    .min(1)
    .max(MAX_LEASE_MS)
    .optional()
    .describe(`How long others wait for this caller. Default: ${DEFAULT_LEASE_MS}.`),
  wait: z
    .boolean()
    .optional()
    .describe('Waits for up to a second for another holder. After a 412, ask again at once.'),
});

const stepValue = {
  value: z.unknown().optional().describe('A string is stored as text, anything else as JSON.'),
  base64: base64.optional().describe('In place of `value`.'),
  encoding: z.enum(VALUE_ENCODINGS).optional().describe('Of `base64`. Default: `bytes`.'),
  type_name: typeName,
};
const ENCODING_RULE = 'only base64 has an encoding and a type_name';
const hasValidEncoding = (step: object): boolean =>
  'base64' in step || !('encoding' in step || 'type_name' in step);

const ttl = z
  .union([z.number(), z.string()], 'must be a number or a string')
  .describe('Milliseconds, or a duration such as `10s`.');

export const TransactionComparison = z
  .strictObject({
    key: text,
    version: version.optional(),
    ...stepValue,
    absent: z.boolean().optional(),
  })
  .refine(
    (it) => ['version', 'value', 'base64', 'absent'].filter((name) => name in it).length === 1,
    'must have exactly one of version, value, base64 and absent',
  )
  .refine(hasValidEncoding, ENCODING_RULE)
  .describe('Has exactly one of `version`, `value`, `base64` and `absent`.');

export const TransactionOperation = z.discriminatedUnion('op', [
  z.strictObject({ op: z.enum(['get', 'del']), key: text }),
  z
    .strictObject({
      op: z.literal('set'),
      key: text,
      ...stepValue,
      ttl: ttl.optional(),
      keep_ttl: z.boolean().optional(),
    })
    .refine((it) => 'value' in it !== 'base64' in it, 'must have either value or base64')
    .refine((it) => !(it.keep_ttl && 'ttl' in it), 'must not have both ttl and keep_ttl')
    .refine(hasValidEncoding, ENCODING_RULE),
  z.strictObject({
    op: z.literal('incr'),
    key: text,
    by: integer.optional(),
    initial: integer.optional(),
    ttl: ttl.optional(),
  }),
  z.strictObject({ op: z.literal('touch'), key: text, ttl: ttl.describe('Also `never`.') }),
]);

export const TransactionRequest = z
  .strictObject({
    compare: boundedArray(TransactionComparison, MAX_TRANSACTION_STEPS).optional(),
    on_success: boundedArray(TransactionOperation, MAX_TRANSACTION_STEPS).optional(),
    on_failure: boundedArray(TransactionOperation, MAX_TRANSACTION_STEPS).optional(),
  })
  .describe(`1 to ${MAX_TRANSACTION_STEPS} comparisons and operations, with all keys in one slot.`);
