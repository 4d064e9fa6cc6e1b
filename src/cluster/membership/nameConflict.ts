/**
 * Resolves name conflicts. Two processes with the same name would displace each other forever, each
 * serving keys that only the other holds. Gossip cannot decide, because each looks like a restart
 * of the other. So a node that must refute a boot elsewhere asks it for its uptime, and the
 * younger process exits. Uptimes need no synchronized clocks. Each side measures its own after the
 * response arrives, so they never both exit.
 */
import type { Clock } from '../../base/clock.js';
import { InputError } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import type { AdminRpc } from '../transport/adminRpc.js';
import type { Gossip } from './gossip.js';
import { endpointOfMember, type MemberRecord } from './member.js';

export interface NameConflictDeps {
  readonly gossip: Gossip;
  readonly adminRpc: AdminRpc;
  readonly clock: Clock;
  readonly log: Logger;
  /** Called when this process must exit. */
  readonly onFatal: (error: InputError) => void;
}

/**
 * Starts detecting and resolving conflicts over this node's name. Returns a test of whether an
 * older process may have the name, whose place an admission of this one would take.
 */
export function watchNameConflicts({
  gossip,
  adminRpc,
  clock,
  log,
  onFatal,
}: NameConflictDeps): () => boolean {
  const startMs = clock.monotonicMs();
  const uptimeMs = (): number => clock.monotonicMs() - startMs;
  /** The boot id of the process that is being queried or has responded. */
  let queried: string | undefined;
  /** The comparisons that are running or were lost. */
  let disputes = 0;
  const compare = async (conflictingNode: MemberRecord): Promise<void> => {
    queried = conflictingNode.bootId;
    const address = endpointOfMember(conflictingNode);
    disputes++;
    const otherUptimeMs = await adminRpc.call(`@${address}`, 'uptime', conflictingNode.bootId);
    if (typeof otherUptimeMs !== 'number') queried = undefined;
    else if (otherUptimeMs > uptimeMs()) {
      onFatal(
        new InputError(
          `the node at ${address} is already named ${conflictingNode.id}: use another --name`,
        ),
      );
      return;
    } else log.error({ address }, "another process is using this node's name");
    disputes--;
  };
  adminRpc.serve('uptime', (bootId) => (bootId === gossip.self.bootId ? uptimeMs() : undefined));
  gossip.onChange(({ id }) => {
    const { conflictingNode } = gossip;
    if (conflictingNode?.id === id && conflictingNode.bootId !== queried)
      void compare(conflictingNode);
  });
  return () => disputes > 0;
}
