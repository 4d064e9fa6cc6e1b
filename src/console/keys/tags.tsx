/** The tags of an entry, and the list of all tags. Deleting the key of a tag invalidates it. */

import type { JsonKey } from '../../protocol/http/diagnostics.js';
import { TAG_KEY_PREFIX } from '../../protocol/taggedEntry.js';
import { printable } from '../format.js';
import { Action } from '../ui/action.tsx';
import { Badge } from '../ui/layout.tsx';
import { Notice } from '../ui/states.tsx';
import { deleteKeys, type Item, identityOf } from './keyApi.js';
import { KeyList } from './keyList.tsx';
import type { Search } from './scan.js';

interface InvalidateProps {
  readonly database: number;
  /** The key of the tag. */
  readonly tagKey: JsonKey;
  readonly onInvalidated: (session: string) => void;
}

const nameOf = ({ key }: JsonKey): string => key.slice(TAG_KEY_PREFIX.length);

function Invalidate({ database, tagKey, onInvalidated }: InvalidateProps) {
  const title = `Invalidate ${printable(nameOf(tagKey), 60)}`;
  const invalidate = async (): Promise<string> => {
    const { failures, session } = await deleteKeys(database, [tagKey]);
    if (failures.length > 0) throw new Error(failures[0]);
    onInvalidated(session);
    return 'Tag invalidated.';
  };
  return (
    <Action
      button="Invalidate"
      label={title}
      variant="danger"
      title={title}
      needs={['POST', '/v1/batch/delete']}
      run={invalidate}
    >
      <p>Every entry with this tag becomes a miss, on all nodes. This cannot be undone.</p>
    </Action>
  );
}

export function EntryTags(props: { item: Item; onChanged: (session: string) => void }) {
  const { tags, database = 0, invalidated_tags = [], unchecked_tags = [] } = props.item;
  if (tags === undefined) return null;
  const stateOf = (tag: string) => {
    if (invalidated_tags.includes(tag)) return <Badge tone="bad">invalidated</Badge>;
    if (unchecked_tags.includes(tag)) return <Badge>not readable</Badge>;
    const tagKey = { key: TAG_KEY_PREFIX + tag };
    return (
      <>
        <Badge tone="good">valid</Badge>
        <Invalidate database={database} tagKey={tagKey} onInvalidated={props.onChanged} />
      </>
    );
  };
  return (
    <>
      {invalidated_tags.length > 0 && (
        <Notice tone="warn">A tag was invalidated, so clients get a miss for this entry.</Notice>
      )}
      <section className="entry-tags" aria-label="Tags">
        <small>Tags</small>
        <ul>
          {tags.map((tag) => (
            <li key={tag} className="tag-row">
              <span className="key">{printable(tag)}</span>
              {stateOf(tag)}
            </li>
          ))}
        </ul>
      </section>
    </>
  );
}

/** The valid tags whose names match the pattern of the search. */
export function TagList(props: { search: Search; onInvalidated: (key: JsonKey) => void }) {
  const { database, pattern } = props.search;
  const row = (key: JsonKey) => (
    <li key={identityOf(key)} className="tag-row">
      <span className="key">{printable(nameOf(key))}</span>
      <Invalidate database={database} tagKey={key} onInvalidated={() => props.onInvalidated(key)} />
    </li>
  );
  return <KeyList search={{ database, pattern: TAG_KEY_PREFIX + pattern }} noun="tag" row={row} />;
}
