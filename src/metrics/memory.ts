/** The figures of memory, for `/v1/stats` and `/metrics`. */
import { residentBytes } from '../base/residentMemory.js';
import { type Family, labelled, scalar } from './family.js';
import type { Snapshot } from './snapshot.js';

export function memorySection({ store: { memory } }: Snapshot) {
  return {
    store_bytes: memory.storeBytes,
    used_bytes: memory.usedBytes,
    data_bytes: memory.dataBytes,
    bytes: memory.parts,
    min_store_bytes: memory.minStoreBytes,
    resident_bytes: residentBytes(),
  };
}

export function memoryFamilies({ store: { memory } }: Snapshot): Family[] {
  const used = 'Memory of the store that holds data or its index; without garbage';
  const parts = 'Memory of the store by use; the sum is the limit';
  return [
    scalar('orlop_memory_limit_bytes', 'Memory of the store', memory.storeBytes),
    scalar('orlop_memory_used_bytes', used, memory.usedBytes),
    labelled('orlop_bytes', parts, 'use', Object.entries(memory.parts)),
  ];
}
