/** The dialogs that add, change and remove an element of a collection. */

import { useState } from 'react';
import { type CollectionType, hasValues, type JsonBytes } from '../../protocol/collections.js';
import type { JsonElement } from '../../protocol/http/diagnostics.js';
import { formatBytes, printable } from '../format.js';
import { Action } from '../ui/action.tsx';
import { Choice, Field, textOf } from '../ui/form.tsx';
import { Badge } from '../ui/layout.tsx';
import { BytesField, draftIn } from './bytesField.tsx';
import { bytesOf, fromJsonBytes, readableText, toHex, toJsonBytes } from './encoding.js';
import {
  type ElementPage,
  editCollection,
  editListElement,
  type Item,
  ifUnchanged,
  MAX_VALUE_BYTES,
} from './keyApi.js';

const PATH = '/v1/collections/';
const ENDS = ['At the end', 'At the start'] as const;

const bytesIn = (form: FormData, name: string): JsonBytes =>
  toJsonBytes(bytesOf(draftIn(form, name)));

export function ElementFields({ type, element }: { type: CollectionType; element?: JsonElement }) {
  const isMember = type === 'set' || type === 'zset';
  return (
    <>
      {hasValues(type) && (
        <BytesField
          label="Field"
          name="field"
          rows={1}
          isName
          initial={fromJsonBytes(element?.field ?? '')}
        />
      )}
      <BytesField
        label={isMember ? 'Member' : 'Value'}
        name="value"
        rows={isMember ? 2 : 4}
        isName={isMember}
        initial={fromJsonBytes(element?.value ?? '')}
      />
      {type === 'zset' && (
        <Field label="Score" name="score" required defaultValue={element?.score ?? '0'} />
      )}
    </>
  );
}

/** The element in a form with `ElementFields`. */
export function elementOf(type: CollectionType, form: FormData): JsonElement {
  return {
    ...(hasValues(type) && { field: bytesIn(form, 'field') }),
    value: bytesIn(form, 'value'),
    ...(type === 'zset' && { score: textOf(form, 'score').trim() }),
  };
}

export interface CollectionProps {
  readonly type: CollectionType;
  readonly item: Item;
  /** Receives the read-your-writes token of the change. */
  readonly onChanged: (session: string) => void;
}

export function AddElement({ type, item, onChanged }: CollectionProps) {
  const [end, setEnd] = useState<(typeof ENDS)[number]>('At the end');
  const add = async (form: FormData): Promise<string> => {
    const index = type === 'list' && end === 'At the start' ? ('head' as const) : undefined;
    const put = { ...elementOf(type, form), index };
    // Only in these does a new element replace another.
    const expect = type === 'hash' || type === 'zset' ? null : undefined;
    onChanged(await editCollection(item, { type, put, expect }));
    return 'Element saved.';
  };
  return (
    <Action icon="add" button="Add" title="Add an element" needs={['POST', PATH]} run={add}>
      {type === 'list' && <Choice label="Position" options={ENDS} value={end} onChange={setEnd} />}
      <ElementFields type={type} />
    </Action>
  );
}

export type ElementRow = JsonElement & { readonly index: number };

const nameOf = ({ field, value }: JsonElement): JsonBytes => field ?? value;

function sizeProblem({ field = '', value }: JsonElement): string | undefined {
  const isTooLarge = JSON.stringify([field, value]).length > MAX_VALUE_BYTES;
  return isTooLarge
    ? `Elements above ${formatBytes(MAX_VALUE_BYTES)} cannot be edited here.`
    : undefined;
}

type ElementProps = CollectionProps & { readonly page: ElementPage; readonly row: ElementRow };

function saveElement({ type, item, page, row }: ElementProps, put: JsonElement): Promise<string> {
  if (type === 'list')
    return editListElement(item, page, row, { put: { ...put, index: row.index } });
  const isRenamed = JSON.stringify(nameOf(put)) !== JSON.stringify(nameOf(row));
  // Without the condition, it would undo a concurrent change, or create an expired key again.
  const expect = { value: row.value, score: row.score };
  return editCollection(item, { type, put, remove: isRenamed ? nameOf(row) : undefined, expect });
}

function removeElement({ type, item, page, row }: ElementProps): Promise<string> {
  const remove = type === 'list' ? row.index : nameOf(row);
  // The entries of a stream never change.
  if (type === 'stream') return editCollection(item, { type, remove });
  // A request may have no room for the element itself.
  if (sizeProblem(row)) return editCollection(item, { type, remove }, ifUnchanged(page));
  if (type === 'list') return editListElement(item, page, row, { remove });
  return editCollection(item, { type, remove, expect: { value: row.value, score: row.score } });
}

export function ElementActions(props: ElementProps) {
  const { type, row, onChanged } = props;
  const save = async (form: FormData): Promise<string> => {
    onChanged(await saveElement(props, elementOf(type, form)));
    return 'Element saved.';
  };
  const remove = async (): Promise<string> => {
    onChanged(await removeElement(props));
    return 'Element removed.';
  };
  return (
    <div className="row end">
      {type !== 'stream' && (
        <Action
          icon="edit"
          label="Edit the element"
          title="Edit an element"
          confirm="Save"
          needs={['POST', PATH]}
          disabledReason={sizeProblem(row)}
          run={save}
          isSnapshot
        >
          <ElementFields type={type} element={row} />
        </Action>
      )}
      <Action
        icon="remove"
        label="Remove the element"
        variant="danger"
        title="Remove an element"
        confirm="Remove"
        needs={['POST', PATH]}
        run={remove}
        isSnapshot
      >
        <Bytes bytes={nameOf(row)} />
        <p>
          This cannot be undone.{type !== 'stream' && ' The key is deleted with its last element.'}
        </p>
      </Action>
    </div>
  );
}

const SHOWN_CHARACTERS = 300;
const SHOWN_BYTES = 48;

/** The start of some bytes: as text if they are text, and otherwise in hex. */
export function Bytes({ bytes = '' }: { bytes: JsonBytes | undefined }) {
  const data = fromJsonBytes(bytes);
  const text = readableText(data);
  if (text === undefined) {
    return (
      <span className="bytes">
        <Badge>hex</Badge> {toHex(data.subarray(0, SHOWN_BYTES))}
        {data.length > SHOWN_BYTES && '…'}
      </span>
    );
  }
  const lines = text.slice(0, SHOWN_CHARACTERS).split('\n');
  return (
    <span className="bytes">
      {lines.map((line) => printable(line, SHOWN_CHARACTERS)).join('\n')}
      {text.length > SHOWN_CHARACTERS && '…'}
    </span>
  );
}
