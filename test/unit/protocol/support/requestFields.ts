import type { RequestReader } from '../../../../src/protocol/requestReader.js';

/** The optional fields of a request, in the order of their flags. */
export const FIELD_NAMES = [
  'ttlMs',
  'version',
  'delta',
  'initial',
  'cursor',
  'limit',
  'expiryMs',
] as const;

export function readFields(reader: RequestReader): (bigint | undefined)[] {
  return FIELD_NAMES.map((name, bit) =>
    name === 'delta' || name === 'initial' ? reader.signedField(1 << bit) : reader.field(1 << bit),
  );
}
