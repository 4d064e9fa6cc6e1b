import { expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import type { BrokenLink } from '../../../../src/cluster/membership/linkMonitor.js';
import { unreachableMembers } from '../../../../src/cluster/metadata/unreachable.js';
import { applyChange } from '../../../../src/topology/change.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { seed } from '../../../support/seed.js';
import { firstTopology, member } from '../support/clusters.js';

function viewOf(ids: string, demoted: Iterable<string>, copies = 3): ClusterView {
  const view = new ClusterView();
  const first = firstTopology(
    [...ids].map((id) => member(id)),
    copies,
  );
  view.setTopology(applyChange(first, { kind: 'demote', ids: [...demoted] }));
  return view;
}

/** In `links`, "ab" says that a cannot reach b. */
const linksOf = (links: string): BrokenLink[] =>
  links.split(' ').map(([from = '', to = '']) => ({ from, to }));

test.each([
  ['the node that no other reaches', 'abc', '', 'ba ca', 'a'],
  ['the node that reaches no other', 'abc', '', 'ab ac', 'a'],
  ['the receiver of a link that is broken one way', 'abc', '', 'ca', 'a'],
  ['one end of a link that is broken both ways', 'abc', '', 'ab ba', 'b'],
  ['no second end of that link', 'abc', 'a', 'ab ba', ''],
  ['the common end of an old and a new broken link', 'abc', 'b', 'ab ac', 'a'],
  ['no node if no majority is connected', 'abc', '', 'ab ac bc', ''],
  ['the minority', 'abcde', '', 'ac ad ae bc bd be', 'ab'],
  ['no node that is the last in-sync owner of keys', 'abcde', 'de', 'ab', ''],
])('demotes %s', (_, ids, demoted, links, expected) => {
  const chosen = unreachableMembers(viewOf(ids, demoted), linksOf(links), true, () => true);
  expect(chosen.sort().join('')).toBe(expected);
});

test('while reports are still arriving, only a node without a majority is demoted', () => {
  const view = viewOf('abcde', '');
  expect(unreachableMembers(view, linksOf('ad ae'), false, () => true)).toEqual([]);
  expect(unreachableMembers(view, linksOf('ad ae be ce'), false, () => true)).toEqual(['e']);
});

test('no demotion leaves keys without a master, or is followed by another', () => {
  const random = seededRandom(seed);
  const ids = 'abcde';
  for (let n = 0; n < 40; n++) {
    const copies = 1 + random.below(3);
    const pairs = [...ids].flatMap((from) => [...ids].map((to) => ({ from, to })));
    const links = pairs.filter(({ from, to }) => from !== to && random.below(8) === 0);
    const chosen = unreachableMembers(viewOf(ids, '', copies), links, true, () => true);
    const after = viewOf(ids, chosen, copies);
    const name = JSON.stringify({ copies, links, chosen });
    expect(
      after.distinctHolders().filter(([master]) => master?.demoted),
      name,
    ).toEqual([]);
    expect(
      unreachableMembers(after, links, true, () => true),
      name,
    ).toEqual([]);
  }
});
