/** The value of a strong key, and the dialogs that create, edit and delete one. */
import { useCallback } from 'react';
import { useResource } from '../api/resource.js';
import { formatDuration, printable } from '../format.js';
import { hexDump, indentJson } from '../keys/encoding.js';
import { TtlField } from '../keys/keyActions.tsx';
import { KeyView, StoredValue } from '../keys/keyView.tsx';
import { Action } from '../ui/action.tsx';
import { Field, TextArea, textOf } from '../ui/form.tsx';
import { Facts } from '../ui/layout.tsx';
import { Notice } from '../ui/states.tsx';
import {
  createItem,
  deleteItem,
  KEYS_PATH,
  type ListedKey,
  readItem,
  type StrongItem,
  updateItem,
} from './strongApi.js';

export const formatExpiry = (ttlMs: number | undefined): string =>
  ttlMs === undefined ? 'never' : `in ${formatDuration(ttlMs)}`;

export function CreateStrongKey({ onCreated }: { onCreated: () => void }) {
  const create = async (form: FormData): Promise<string> => {
    await createItem(textOf(form, 'key'), textOf(form, 'value'), textOf(form, 'ttl'));
    onCreated();
    return 'Key created.';
  };
  return (
    <Action
      icon="add"
      button="New key"
      variant="primary"
      title="Create a strong key"
      confirm="Create"
      needs={['PUT', `${KEYS_PATH}/`]}
      run={create}
    >
      <Field label="Key" name="key" required />
      <TextArea label="Value" name="value" rows={9} />
      <TtlField />
    </Action>
  );
}

interface ActionsProps {
  readonly item: StrongItem;
  readonly type: ListedKey['type'];
  readonly onChanged: () => void;
  readonly onDeleted: () => void;
}

function Actions({ item, type, onChanged, onDeleted }: ActionsProps) {
  const name = printable(item.key, 60);
  return (
    <>
      <Action
        button="Edit"
        title={`Edit ${name}`}
        confirm="Save"
        needs={['PUT', `${KEYS_PATH}/`]}
        run={(form) => updateItem(item, textOf(form, 'value')).then<void>(onChanged)}
        done="Value saved."
      >
        <TextArea label="Value" name="value" rows={9} defaultValue={item.text} />
        {item.isHex && <p>Edited in hex. The encoding stays.</p>}
        {type === 'msgpack' && (
          <Notice tone="warn">
            Saving changes the encoding from MessagePack to JSON: dates, maps, bytes and big
            integers lose their types.
          </Notice>
        )}
      </Action>
      <Action
        button="Delete"
        variant="danger"
        title={`Delete ${name}`}
        needs={['DELETE', `${KEYS_PATH}/`]}
        run={() => deleteItem(item).then<void>(onDeleted)}
        done="Key deleted."
      >
        <p>This cannot be undone.</p>
      </Action>
    </>
  );
}

function Value({ item }: { item: StrongItem }) {
  const { value, text, isHex, contentType } = item;
  const json = contentType.startsWith('application/json') ? indentJson(text) : undefined;
  return <StoredValue text={isHex ? hexDump(value) : (json ?? text)} isHex={isHex} />;
}

type StrongKeyProps = Omit<ActionsProps, 'item' | 'type'> & { readonly listed: ListedKey };

export function StrongKey({ listed, onChanged, onDeleted }: StrongKeyProps) {
  const resource = useResource(
    useCallback((signal: AbortSignal) => readItem(listed, signal), [listed]),
  );
  const reload = (): void => {
    resource.reload();
    onChanged();
  };
  const actions = (item: StrongItem) => (
    <Actions item={item} type={listed.type} onChanged={reload} onDeleted={onDeleted} />
  );
  return (
    <KeyView name={listed.key} resource={resource} onReload={reload} actions={actions}>
      {(item) => (
        <>
          <Facts facts={{ Expires: formatExpiry(item.ttlMs), Version: item.version }} />
          <Value item={item} />
        </>
      )}
    </KeyView>
  );
}
