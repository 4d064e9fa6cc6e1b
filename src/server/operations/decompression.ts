/** Decompresses values for readers that cannot, within the work budget of their request. */
import { COST, chargeWork } from '../../base/workBudget.js';
import { zlibGzip } from '../../base/zlibGzip.js';
import { fitsBudget } from '../../pipeline/budgetedTask.js';
import { MAX_UNCOMPRESSED_BYTES, uncompressedLength } from '../../protocol/compression.js';

export const NOT_DECOMPRESSED =
  'the compressed value is malformed, or decompressing it exceeds max-value or max-work';

/** The work of creating a zlib stream. */
const STREAM_UNITS = 20;
/** The work for a byte of input: empty blocks yield nothing, but each builds its tables. */
const INPUT_BYTE_UNITS = 0.1;

/**
 * Undefined if the data is malformed, or exceeds the running budget or `maxValueBytes`. The node's
 * buffers are sized by that limit, so a compressed value must not make a larger reply than others.
 */
export function decompress(data: Uint8Array, maxValueBytes: number): Uint8Array | undefined {
  const length = uncompressedLength(data);
  if (length > Math.min(maxValueBytes, MAX_UNCOMPRESSED_BYTES)) return undefined;
  const units = STREAM_UNITS + data.length * INPUT_BYTE_UNITS + length * COST.textByte;
  return fitsBudget(() => chargeWork(units)) ? zlibGzip.decompress(data, length) : undefined;
}
