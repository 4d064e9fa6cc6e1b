/** The dialogs that create, edit, expire and delete a key. */

import { useState } from 'react';
import { parseDuration } from '../../base/durations.js';
import { COLLECTION_TYPES } from '../../protocol/collections.js';
import { formatBytes, printable } from '../format.js';
import { route } from '../route.js';
import { useStore } from '../store.js';
import { Action } from '../ui/action.tsx';
import { Choice, Field, TextArea, textOf } from '../ui/form.tsx';
import { Notice } from '../ui/states.tsx';
import { ElementFields, elementOf } from './elementActions.tsx';
import { decodeText, toHex } from './encoding.js';
import {
  type Address,
  collectionTypeOf,
  createItem,
  type Draft,
  deleteItem,
  editCollection,
  expireItem,
  FORMATS,
  type Format,
  IF_ABSENT,
  type Item,
  MAX_VALUE_BYTES,
  updateItem,
} from './keyApi.js';

const KEY_PATH = '/v1/keys/';

function ValueFields({ draft, isFixed = false }: { draft: Draft; isFixed?: boolean }) {
  const [format, setFormat] = useState(draft.format);
  return (
    <>
      {!isFixed && (
        <Choice label="Store as" options={FORMATS} value={format} onChange={setFormat} />
      )}
      <input type="hidden" name="format" value={format} />
      <TextArea label="Value" name="value" rows={7} defaultValue={draft.text} />
    </>
  );
}

function draftOf(form: FormData): Draft {
  return { format: textOf(form, 'format') as Format, text: textOf(form, 'value') };
}

export function TtlField() {
  return (
    <Field
      label="Time to live"
      name="ttl"
      // The API reads a bare number as milliseconds, which few users would expect.
      pattern="[0-9.]+(ms|s|m|h|d)"
      hint="With a unit, such as 30s, 10m, 2h or 7d. If empty, the key does not expire."
    />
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
        <ValueFields draft={{ format: 'Text', text: '' }} />
      ) : (
        <ElementFields key={type} type={type} />
      )}
    </>
  );
}

function createFrom(at: Address, form: FormData): Promise<string> {
  const ttl = textOf(form, 'ttl');
  const type = COLLECTION_TYPES.find((candidate) => candidate === textOf(form, 'type'));
  if (type === undefined) return createItem(at, draftOf(form), ttl);
  const ttlMs = ttl === '' ? undefined : parseDuration(ttl);
  return editCollection(at, { type, put: elementOf(type, form), ttl_ms: ttlMs }, IF_ABSENT);
}

export function CreateKey({ onCreated }: { onCreated: (key: string, session: string) => void }) {
  const { database } = useStore(route);
  const create = async (form: FormData): Promise<string> => {
    const key = textOf(form, 'key');
    onCreated(key, await createFrom({ key, database }, form));
    return 'Key created.';
  };
  return (
    <Action
      icon="add"
      button="New key"
      variant="primary"
      title="Create a key"
      confirm="Create"
      needs={['PUT', KEY_PATH]}
      run={create}
    >
      <Field label="Key" name="key" required />
      <NewValueFields />
      <TtlField />
    </Action>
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

function EditFields({ item: { format, value, type, fixedContentType } }: { item: Item }) {
  const text =
    format === 'Hex' ? toHex(value) : new TextDecoder('utf-8', { ignoreBOM: true }).decode(value);
  return (
    <>
      <ValueFields draft={{ format, text }} isFixed={fixedContentType !== undefined} />
      {fixedContentType !== undefined && (
        <p>Edited in hex. The encoding and the type name stay; the bytes are not validated.</p>
      )}
      {type === 'msgpack' && (
        <Notice tone="warn">
          Saving changes the encoding from MessagePack to JSON: dates, maps, bytes and big integers
          lose their types, and NaN and Infinity become null.
        </Notice>
      )}
      {format === 'Text' && decodeText(value) === undefined && (
        <Notice tone="warn">Bytes that are not UTF-8 will be replaced.</Notice>
      )}
      {format === 'Text' && text.includes('\r') && (
        <Notice tone="warn">Carriage returns will be saved as plain line feeds.</Notice>
      )}
    </>
  );
}

export function KeyActions({ item, onChanged, onDeleted }: ItemActionProps) {
  const name = printable(item.key, 60);
  return (
    <>
      {!collectionTypeOf(item) && (
        <Action
          button="Edit"
          title={`Edit ${name}`}
          confirm="Save"
          needs={['PUT', KEY_PATH]}
          disabledReason={editProblem(item)}
          run={(form) => updateItem(item, draftOf(form)).then<void>(onChanged)}
          done="Value saved."
        >
          <EditFields item={item} />
        </Action>
      )}
      <Action
        button="Expire"
        title={`Expire ${name}`}
        confirm="Set"
        needs={['PATCH', KEY_PATH]}
        run={(form) => expireItem(item, textOf(form, 'ttl')).then<void>(onChanged)}
        done="Time to live set."
      >
        <TtlField />
      </Action>
      <Action
        button="Delete"
        variant="danger"
        title={`Delete ${name}`}
        needs={['DELETE', KEY_PATH]}
        run={() => deleteItem(item).then<void>(onDeleted)}
        done="Key deleted."
      >
        <p>The key is deleted on all of its owners. This cannot be undone.</p>
      </Action>
    </>
  );
}
