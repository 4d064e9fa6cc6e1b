/** The dialogs that create, edit, expire and delete a key. */

import { useState } from 'react';
import { COLLECTION_TYPES } from '../../protocol/collections.js';
import { formatBytes, printable } from '../format.js';
import { route } from '../route.js';
import { useStore } from '../store.js';
import { Action, type ActionProps } from '../ui/action.tsx';
import { Choice, Field, textOf } from '../ui/form.tsx';
import { Notice } from '../ui/states.tsx';
import { BytesField, draftIn } from './bytesField.tsx';
import { ElementFields, elementOf } from './elementActions.tsx';
import { FORMATS, TEXT_FORMATS } from './encoding.js';
import {
  type Address,
  collectionTypeOf,
  createItem,
  deleteItem,
  editCollection,
  expireItem,
  IF_ABSENT,
  type Item,
  isEditedInHex,
  MAX_VALUE_BYTES,
  updateItem,
} from './keyApi.js';
import { parseTtl } from './ttl.js';

const KEY_PATH = '/v1/keys/';
const VALUE_FIELD = { label: 'Value', name: 'value', rows: 7, formats: FORMATS };

const TTL_FIELD = { label: 'Time to live', name: 'ttl' };
const TTL_HINT = 'With units, such as 30s, 1h 30m or 7d.';
export const DELETE_ANYWAY = 'Delete it anyway, whatever it holds now';

/** The form's time to live, as the API takes it. It is empty if the field is. */
export function ttlIn(form: FormData): string {
  const text = textOf(form, 'ttl');
  return text === '' ? '' : `${parseTtl(text)}ms`;
}

function ExpiryFields({ ttlMs }: { ttlMs: number | null }) {
  const [isRemoved, setRemoved] = useState(false);
  return (
    <>
      <Field
        {...TTL_FIELD}
        hint={TTL_HINT}
        defaultValue={ttlMs === null ? '' : `${Math.ceil(ttlMs / 1000)}s`}
        disabled={isRemoved}
        required
      />
      {ttlMs !== null && (
        <label className="row">
          <input type="checkbox" name="never" onChange={(it) => setRemoved(it.target.checked)} />
          Remove the expiry
        </label>
      )}
    </>
  );
}

const NEW_TYPES = ['string', ...COLLECTION_TYPES] as const;

function NewValueFields() {
  const [type, setType] = useState<(typeof NEW_TYPES)[number]>('string');
  return (
    <>
      <Choice label="Type" options={NEW_TYPES} value={type} onChange={setType} />
      <input type="hidden" name="type" value={type} />
      {type === 'string' ? (
        <>
          <BytesField {...VALUE_FIELD} />
          <p>It is stored as text, as JSON, or from hex as bytes.</p>
        </>
      ) : (
        <ElementFields key={type} type={type} />
      )}
    </>
  );
}

function createFrom(at: Address, form: FormData): Promise<string> {
  const ttl = ttlIn(form);
  const type = COLLECTION_TYPES.find((candidate) => candidate === textOf(form, 'type'));
  if (type === undefined) return createItem(at, draftIn(form, 'value'), ttl);
  const ttlMs = ttl === '' ? undefined : parseTtl(ttl);
  return editCollection(at, { type, put: elementOf(type, form), ttl_ms: ttlMs }, IF_ABSENT);
}

type CreateActionProps = Pick<ActionProps, 'title' | 'needs' | 'run' | 'children'>;

/** `children` are the fields of the value. */
export function CreateAction({ children, ...action }: CreateActionProps) {
  const button = { icon: 'add', button: 'New key', variant: 'primary' } as const;
  return (
    <Action {...button} {...action} confirm="Create" done="Key created.">
      <Field label="Key" name="key" required />
      {children}
      <Field {...TTL_FIELD} hint={`${TTL_HINT} If empty, the key does not expire.`} />
    </Action>
  );
}

export function CreateKey({ onCreated }: { onCreated: (key: string, session: string) => void }) {
  const { database } = useStore(route);
  const create = async (form: FormData): Promise<void> => {
    const key = textOf(form, 'key');
    onCreated(key, await createFrom({ key, database }, form));
  };
  return (
    <CreateAction title="Create a key" needs={['PUT', KEY_PATH]} run={create}>
      <NewValueFields />
    </CreateAction>
  );
}

function editProblem({ isTruncated, isGzipped, type, format }: Item): string | undefined {
  if (isTruncated) return `Values above ${formatBytes(MAX_VALUE_BYTES)} cannot be edited here.`;
  if (isGzipped) return 'The application expects gzip data, which cannot be written here.';
  if (type === 'tagged') return 'Tagged entries are written with the client library.';
  if (type === 'siblings') return 'Siblings are resolved with a client library or the HTTP API.';
  return type === 'msgpack' && format !== 'JSON' ? 'This value has no JSON form.' : undefined;
}

interface ItemActionProps {
  readonly item: Item;
  /** Receives the read-your-writes token of the change. */
  readonly onChanged: (session: string) => void;
  readonly onDeleted: () => void;
}

export function EditFields(props: Pick<Item, 'value' | 'format' | 'packed'>) {
  if (isEditedInHex(props))
    return (
      <>
        <BytesField {...VALUE_FIELD} initial={props.packed} initialFormat="Hex" />
        <p>
          This MessagePack value is edited in hex, because JSON would change some of its types, such
          as big integers, dates or bytes. The key keeps its encoding and its expiry.
        </p>
      </>
    );
  // The hex of a JSON form would pass for the stored bytes.
  const formats = props.packed ? TEXT_FORMATS : FORMATS;
  return (
    <>
      <BytesField
        {...VALUE_FIELD}
        formats={formats}
        initial={props.value}
        initialFormat={props.format}
      />
      {props.packed ? (
        <Notice tone="warn">
          Saving changes the encoding from MessagePack to JSON. Orlop's client reads both.
        </Notice>
      ) : (
        <p>The key keeps its encoding and its expiry.</p>
      )}
    </>
  );
}

export function KeyActions({ item, onChanged, onDeleted }: ItemActionProps) {
  const name = printable(item.key, 60);
  const expire = async (form: FormData): Promise<string> => {
    onChanged(await expireItem(item, form.has('never') ? 'never' : ttlIn(form)));
    return form.has('never') ? 'Expiry removed.' : 'Time to live set.';
  };
  return (
    <>
      {!collectionTypeOf(item) && (
        <Action
          button="Edit"
          title={`Edit ${name}`}
          confirm="Save"
          needs={['PUT', KEY_PATH]}
          disabledReason={editProblem(item)}
          run={(form) => updateItem(item, draftIn(form, 'value')).then<void>(onChanged)}
          done="Value saved."
          isSnapshot
        >
          <EditFields {...item} />
        </Action>
      )}
      <Action
        button="Expire"
        title={`Expire ${name}`}
        confirm="Set"
        needs={['PATCH', KEY_PATH]}
        run={expire}
      >
        <ExpiryFields ttlMs={item.ttl_ms} />
      </Action>
      <Action
        button="Delete"
        variant="danger"
        title={`Delete ${name}`}
        needs={['DELETE', KEY_PATH]}
        run={(form) => deleteItem(item, form.has('force')).then<void>(onDeleted)}
        override={DELETE_ANYWAY}
        done="Key deleted."
        isSnapshot
      >
        <p>The key is deleted on all of its owners. This cannot be undone.</p>
      </Action>
    </>
  );
}
