/** A core instance without a store, from which the constants and the command table are read. */
import { instantiateCore } from '../../store/core.js';
import { createMemory, loadCore } from '../../store/wasm.js';

/** The static data, and the start of one workspace. */
const PAGES = 3;

const memory = createMemory(PAGES);
export const { functions: tableCore, constant } = instantiateCore(loadCore('release'), memory);
export const tableMemory = Buffer.from(memory.buffer);

/** The constants whose names are `prefix` and one of `names`. */
export function constants<const Name extends string>(
  prefix: string,
  names: readonly Name[],
): Readonly<Record<Name, number>> {
  const entries = names.map((name) => [name, constant(prefix + name)]);
  return Object.fromEntries(entries);
}
