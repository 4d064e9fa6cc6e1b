/**
 * Which way a request about a key takes where owners are alike: any of them may carry it out. But
 * what depends on what is there (counters, conditions) is decided by one for all, the first owner
 * that lives and is not behind. Who can't reach that one while it lives must not decide in its
 * place: others do reach it, and two would decide. It refuses instead, having changed nothing.
 */

import { dependsOnPresent, isChange } from '../../protocol/commands.js';
import { OP_GET } from '../../protocol/wire.js';
import type { Reach } from '../replication/reach.js';
import type { Member } from '../topology/configuration.js';
import type { ClusterView } from '../topology/view.js';
import { LEVELLED, type Traveller, type Way } from './ledWay.js';

/** What a way is found with. */
export interface AlikeDeps {
  readonly view: ClusterView;
  readonly reach: Reach;
  /** Those of some owners that can be asked. */
  readonly usable: (owners: readonly Member[]) => Member[];
}

const HERE: Way = { kind: LEVELLED };
const NOWHERE: Way = { kind: 'nowhere' };

/** The way of a request. */
export function alikeWay(deps: AlikeDeps, traveller: Traveller & { flags: number }): Way {
  const { view, reach } = deps;
  const { party, opcode, flags, key } = traveller;
  // Others do not take the versions of a clock that is off.
  const isLate = isChange(opcode) && reach.isOff;
  if (isLate && party.isPeer) return NOWHERE;
  const mayBe = ({ id }: Member): boolean => !isLate || id !== view.self;
  if (dependsOnPresent(opcode, flags)) {
    return decidersWay(deps, party.isPeer, view.askedFor('read', key).filter(mayBe));
  }
  if (party.isPeer || (!isLate && view.holds(key))) return HERE;
  const role = opcode === OP_GET ? 'read' : 'write';
  return { kind: 'on', to: view.askedFor(role, key).filter(mayBe) };
}

/** The same for what one of these owners decides. */
function decidersWay(
  { view, reach, usable }: AlikeDeps,
  isPeer: boolean,
  owners: readonly Member[],
): Way {
  const { self } = view;
  const living = owners.filter(({ id }) => id === self || view.isAlive(id));
  const sound = living.filter(({ id }) =>
    id === self ? !reach.doubts.isBehind : !reach.isPeerBehind(id),
  );
  if (sound.length === 0 && reach.doubts.isNew) return NOWHERE;
  // Who passes a request on has chosen this node, but may not know yet that it is behind.
  if (isPeer) return reach.doubts.isBehind && sound.length > 0 ? NOWHERE : HERE;
  const able = sound.length > 0 ? sound : living;
  const [first] = able;
  if (first === undefined || usable([first]).length === 0) return NOWHERE;
  return first.id === self ? HERE : { kind: 'on', to: able };
}
