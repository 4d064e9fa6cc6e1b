/** One process of the `locks` benchmark. Each message starts a round of that many seconds. */
import { connect } from '../../src/client/index.js';

/** The times are in milliseconds, on a clock that all processes of a machine share. */
export interface Tenure {
  readonly token: bigint;
  readonly grantedMs: number;
  readonly releasedMs: number;
}

const nowMs = (): number => Number(process.hrtime.bigint()) / 1e6;
const client = connect(process.argv.slice(2));

process.on('message', async (seconds: number) => {
  const tenures: Tenure[] = [];
  for (const endMs = nowMs() + seconds * 1000; nowMs() < endMs; ) {
    const lock = await client.lock('contended');
    const grantedMs = nowMs();
    tenures.push({ token: lock.token, grantedMs, releasedMs: nowMs() });
    await lock.release();
  }
  process.send?.(tenures);
});
process.once('disconnect', () => process.exit());
