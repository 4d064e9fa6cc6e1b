/**
 * Resolves name conflicts. Two processes with the same name would displace each other forever, each
 * serving keys that only the other holds. Gossip cannot decide, because each looks like a restart
 * of the other. So a node that must repeatedly refute another boot asks it for its uptime, and the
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

/** Starts detecting and resolving conflicts over this node's name. */
export function watchNameConflicts({
  gossip,
  adminRpc,
  clock,
  log,
  onFatal,
}: NameConflictDeps): void {
  const startMs = clock.monotonicMs();
  const uptimeMs = (): number => clock.monotonicMs() - startMs;
  /** The boot id of the process that is being queried or has responded. */
  let queried: string | undefined;
  const compare = async (conflictingNode: MemberRecord): Promise<void> => {
    queried = conflictingNode.bootId;
    const address = endpointOfMember(conflictingNode);
    const otherUptimeMs = await adminRpc.call(`@${address}`, 'uptime', conflictingNode.bootId);
    if (typeof otherUptimeMs !== 'number') queried = undefined;
    else if (otherUptimeMs > uptimeMs()) {
      onFatal(
        new InputError(
          `the node at ${address} is already named ${conflictingNode.id}: use another --name`,
        ),
      );
    } else log.error({ address }, "another process is using this node's name");
  };
  adminRpc.serve('uptime', (bootId) => (bootId === gossip.self.bootId ? uptimeMs() : undefined));
  gossip.onChange(({ id }) => {
    const { conflictingNode } = gossip;
    if (conflictingNode?.id === id && conflictingNode.bootId !== queried)
      void compare(conflictingNode);
  });
}
