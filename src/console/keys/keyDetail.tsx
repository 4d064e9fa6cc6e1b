import { useCallback, useMemo, useState } from 'react';
import { useResource } from '../api/resource.js';
import { formatBytes, formatCount, formatDuration, printable } from '../format.js';
import { route } from '../route.js';
import { useStore } from '../store.js';
import { Button } from '../ui/button.tsx';
import { Choice } from '../ui/form.tsx';
import { Icon } from '../ui/icon.tsx';
import { Facts, Scrollable } from '../ui/layout.tsx';
import { Loaded, Notice, Placeholder } from '../ui/states.tsx';
import { Elements } from './elements.tsx';
import { hexDump, indentJson } from './encoding.js';
import { DeleteKey, EditKey, ExpireKey } from './keyActions.tsx';
import { FORMATS, type Format, type Item, MAX_VALUE_BYTES, readItem } from './keyApi.js';

function render({ value, isTruncated }: Item, format: Format): string | undefined {
  if (format === 'Hex') return hexDump(value);
  const text = new TextDecoder().decode(value, { stream: isTruncated });
  return format === 'Text' ? text : indentJson(text);
}

function Value({ item }: { item: Item }) {
  const isCutJson = item.isTruncated && item.format === 'JSON';
  const [format, setFormat] = useState(isCutJson ? 'Text' : item.format);
  const text = useMemo(() => render(item, format), [item, format]);
  return (
    <>
      <Choice label="View as" options={FORMATS} value={format} onChange={setFormat} />
      {item.isTruncated && (
        <Notice tone="warn">Only the first {formatBytes(MAX_VALUE_BYTES)} are shown.</Notice>
      )}
      {text ? (
        <div className={`value ${format === 'Hex' ? 'hex' : ''}`}>
          <Scrollable label="Stored value">
            <pre>{text}</pre>
          </Scrollable>
        </div>
      ) : (
        <Placeholder title={text === '' ? 'The value is empty' : 'This is not complete JSON'} />
      )}
    </>
  );
}

function Content({ item }: { readonly item: Item }) {
  if (item.collection) return <Elements page={item.collection} />;
  if (item.type !== 'tagged') return <Value item={item} />;
  return (
    <Placeholder title="This entry has tags">
      It may have been invalidated. Read it with the client library or orlop get, which check them.
    </Placeholder>
  );
}

function factsOf(item: Item): Record<string, string> {
  return {
    Type: item.type_name === undefined ? item.type : `${item.type} ${item.type_name}`,
    ...(item.collection && { Elements: formatCount(item.collection.length) }),
    ...(item.tags && { Tags: printable(item.tags.join(', '), 500) }),
    Size: formatBytes(item.bytes),
    Expires: item.ttl_ms === null ? 'never' : `in ${formatDuration(item.ttl_ms)}`,
    Slot: `${item.slot}`,
    Owners: item.owners.join(', ') || 'this node',
    Version: item.version,
  };
}

interface KeyDetailProps {
  readonly name: string;
  /** The read-your-writes token of the write that created the key. */
  readonly session: string | undefined;
  readonly onDeleted: () => void;
}

export function KeyDetail({ name, session, onDeleted }: KeyDetailProps) {
  const { database } = useStore(route);
  // A new object loads the key again, even with the same token.
  const [lastWrite, setLastWrite] = useState({ session });
  const resource = useResource(
    useCallback(
      (signal: AbortSignal) => readItem({ key: name, database }, lastWrite.session, signal),
      [name, database, lastWrite],
    ),
  );
  const onChanged = (token: string): void => setLastWrite({ session: token });
  const { data } = resource;
  return (
    <>
      <header className="heading">
        <h2 className="key">{printable(name, 500)}</h2>
        <div className="row">
          <Button label="Reload the key" onClick={() => setLastWrite({ session: undefined })}>
            <Icon name="refresh" />
          </Button>
          {data && <EditKey item={data} onChanged={onChanged} />}
          {data && <ExpireKey item={data} onChanged={onChanged} />}
          {data && <DeleteKey item={data} onDeleted={onDeleted} />}
        </div>
      </header>
      <Loaded resource={resource}>
        {(item) =>
          item === null ? (
            <Placeholder title="No such key">It may have expired or been deleted.</Placeholder>
          ) : (
            <>
              <Facts facts={factsOf(item)} />
              <Content item={item} />
            </>
          )
        }
      </Loaded>
    </>
  );
}
