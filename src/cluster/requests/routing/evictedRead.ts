/**
 * Owners agree on the hot keys, but each evicts the others at its own time. With `--routing
 * nearest`, a read at level `one` of a key that this node may have evicted is therefore answered by
 * the key's first owner, as are the key listings.
 *
 * Native connections are left out: their clients send a read to the first owner themselves, and
 * could not afford a second lookup for each. Sessions with a token are left out too, because the
 * first owner may lack their writes.
 */
import type { Session } from '../../../pipeline/sessions/session.js';
import { RequestReader } from '../../../protocol/requestReader.js';
import { OP_GET } from '../../../protocol/wire.js';
import { canReach } from '../peerHealth.js';
import type { RequestContext } from '../requestContext.js';

function readsAnyOwner({ isPeer, routesToMaster, protocol, tokenState }: Session): boolean {
  return protocol !== 'websocket' && !routesToMaster && !isPeer && tokenState === undefined;
}

/** Whether the reader's current request is a GET that the first owner may have to answer. */
export function isEvictedRead(
  deps: RequestContext,
  session: Session,
  reader: RequestReader,
): boolean {
  return reader.opcode === OP_GET && readsAnyOwner(session) && deps.mayHaveEvicted(reader.key());
}

export function hasEvictedRead(deps: RequestContext, session: Session, frame: Uint8Array): boolean {
  if (!readsAnyOwner(session)) return false;
  for (const reader = new RequestReader(frame); reader.next(); )
    if (isEvictedRead(deps, session, reader)) return true;
  return false;
}

/** The peer that is to answer a read which was routed to this node, if there is one. */
export function ownerForEvictedRead(deps: RequestContext, session: Session, key: Uint8Array) {
  const { view, progress, mayHaveEvicted } = deps;
  if (!readsAnyOwner(session) || !mayHaveEvicted(key)) return undefined;
  const owners = view.candidatesFor('read', key).filter((owner) => canReach(deps, owner));
  const first = owners.find(({ id }) => id === view.self || !progress.peers.isCatchingUp(id));
  return first?.id === view.self ? undefined : first;
}
