/**
 * A deterministic sequential workload. The log makes the same system calls in every run, so a fault
 * can be injected at each of them. Large values make the 1 MiB files rotate often.
 */
import { messageOf } from '../../../src/base/errors.js';
import { STATUS } from '../../../src/protocol/status.js';
import { OP_DELETE, OP_SET } from '../../../src/protocol/wire.js';
import { RawSocket } from '../../e2e/support/rawSocket.js';
import { KeyOracle, type Results, type State } from './oracle.js';

const KEYS = 5;
const STEPS = 24;
const VALUE_BYTES = 120_000;
/** The statuses that a node with a failing disk may return. */
const REJECTIONS: readonly number[] = [STATUS.DISK_FULL, STATUS.DISK_FAILED, STATUS.BUSY];

export interface WorkloadResult {
  /** Whether the node exited before the workload finished. */
  readonly ended: boolean;
}

/** The workload's keys, in the states left by an earlier run. */
export function workloadKeys(states: readonly State[] = []): KeyOracle[] {
  return Array.from({ length: KEYS }, (_, n) => new KeyOracle(`key ${n}`, states[n]));
}

/** Runs the workload until it finishes or the node exits. `name` makes its values unique. */
export async function runWorkload(
  url: string,
  name: string,
  keys: readonly KeyOracle[],
  results: Results,
): Promise<WorkloadResult> {
  const socket = await RawSocket.connect(url).catch(() => undefined);
  if (socket === undefined) return { ended: true };
  try {
    for (let step = 0; step < STEPS; step++) {
      const key = keys[step % KEYS] as KeyOracle;
      const remove = step % 7 === 6;
      const value = `${name} ${step} `.padEnd(VALUE_BYTES, 'x');
      const sent = key.send(remove ? undefined : value);
      const base = { id: step + 1, key: key.key };
      const { status } = await socket.request(
        remove ? { ...base, opcode: OP_DELETE } : { ...base, opcode: OP_SET, value },
      );
      if (REJECTIONS.includes(status)) continue;
      const expected: readonly number[] = remove ? [STATUS.OK, STATUS.NOT_FOUND] : [STATUS.OK];
      if (!expected.includes(status)) throw new Error(`${key.key} returned status ${status}`);
      sent.acknowledge();
      results.acked++;
    }
    return { ended: false };
  } catch (error) {
    if (!/^connection closed after/.test(messageOf(error))) throw error;
    return { ended: true };
  } finally {
    socket.socket.terminate();
  }
}
