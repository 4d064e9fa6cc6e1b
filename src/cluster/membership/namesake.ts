/**
 * Two processes with one name would take each other's seat for ever, and each would answer for what
 * only the other has. Gossip can't choose: to it, each is the other started again. So who is outbid
 * again and again asks the other one how long it has run, and the younger gives up. Ages need no
 * common clock, and each counts the time that the answer took as its own: they never both give up.
 */
import type { Clock } from '../../base/clock.js';
import { InputError } from '../../base/errors.js';
import type { Log } from '../../base/logger.js';
import type { Calls } from '../transport/calls.js';
import type { Gossip } from './gossip.js';
import { endpointOfMember, type MemberRecord } from './member.js';

/** What a name is defended with. */
export interface NamesakeDeps {
  readonly gossip: Gossip;
  readonly calls: Calls;
  readonly clock: Clock;
  readonly log: Log;
  /** This process has to end. */
  readonly failed: (error: InputError) => void;
}

/** Settles from now on who keeps this node's name; see the top of this file. */
export function watchNamesakes({ gossip, calls, clock, log, failed }: NamesakeDeps): void {
  const startMs = clock.monotonicMs();
  const ageMs = (): number => clock.monotonicMs() - startMs;
  /** The boot of the one that is being asked, or has answered. */
  let asked: string | undefined;
  const compare = async (rival: MemberRecord): Promise<void> => {
    asked = rival.boot;
    const address = endpointOfMember(rival);
    const theirsMs = await calls.ask(`@${address}`, 'age', rival.boot);
    if (typeof theirsMs !== 'number') asked = undefined;
    else if (theirsMs > ageMs()) {
      failed(new InputError(`the node at ${address} is called ${rival.id}: give another --name`));
    } else log.error({ address }, 'another process uses the name of this node');
  };
  calls.serve('age', (_, boot) => (boot === gossip.self.boot ? ageMs() : null));
  gossip.onChange(({ id }) => {
    const { rival } = gossip;
    if (rival?.id === id && rival.boot !== asked) void compare(rival);
  });
}
