/** The value of a strong key, and the dialogs that create, edit and delete one. */
import { useCallback, useId } from 'react';
import { useDenial } from '../api/permissions.js';
import { useResource } from '../api/resource.js';
import { formatDuration, printable } from '../format.js';
import { hexDump, indentJson } from '../keys/encoding.js';
import { TtlField } from '../keys/keyActions.tsx';
import { Action } from '../ui/action.tsx';
import { Button } from '../ui/button.tsx';
import { Field, textOf } from '../ui/form.tsx';
import { Icon } from '../ui/icon.tsx';
import { Facts, Scrollable } from '../ui/layout.tsx';
import { Loaded, Notice, Placeholder } from '../ui/states.tsx';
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

function ValueField({ text }: { text: string }) {
  const id = useId();
  return (
    <div className="field">
      <label htmlFor={id}>Value</label>
      <textarea id={id} name="value" rows={9} spellCheck={false} defaultValue={text} />
    </div>
  );
}

export function CreateStrongKey({ onCreated }: { onCreated: () => void }) {
  const create = async (form: FormData): Promise<string> => {
    await createItem(textOf(form, 'key'), textOf(form, 'value'), textOf(form, 'ttl'));
    onCreated();
    return 'Key created.';
  };
  return (
    <Action
      button={
        <>
          <Icon name="add" /> New key
        </>
      }
      variant="primary"
      title="Create a strong key"
      confirm="Create"
      disabledReason={useDenial()('PUT', `${KEYS_PATH}/`)}
      run={create}
    >
      <Field label="Key" name="key" required />
      <ValueField text="" />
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
  const denial = useDenial();
  const name = printable(item.key, 60);
  const save = async (form: FormData): Promise<string> => {
    await updateItem(item, textOf(form, 'value'));
    onChanged();
    return 'Value saved.';
  };
  const remove = async (): Promise<string> => {
    await deleteItem(item);
    onDeleted();
    return 'Key deleted.';
  };
  return (
    <>
      <Action
        button="Edit"
        title={`Edit ${name}`}
        confirm="Save"
        disabledReason={denial('PUT', `${KEYS_PATH}/`)}
        run={save}
      >
        <ValueField text={item.text} />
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
        confirm="Delete"
        disabledReason={denial('DELETE', `${KEYS_PATH}/`)}
        run={remove}
      >
        <p>This cannot be undone.</p>
      </Action>
    </>
  );
}

function Value({ item }: { item: StrongItem }) {
  const { value, text, isHex, contentType } = item;
  const json = contentType.startsWith('application/json') ? indentJson(text) : undefined;
  if (value.length === 0) return <Placeholder title="The value is empty" />;
  return (
    <div className={`value ${isHex ? 'hex' : ''}`}>
      <Scrollable label="Stored value">
        <pre>{isHex ? hexDump(value) : (json ?? text)}</pre>
      </Scrollable>
    </div>
  );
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
  const show = (item: StrongItem | null) => {
    if (item === null)
      return <Placeholder title="No such key">It may have expired or been deleted.</Placeholder>;
    return (
      <>
        <Facts facts={{ Expires: formatExpiry(item.ttlMs), Version: item.version }} />
        <Value item={item} />
      </>
    );
  };
  return (
    <>
      <header className="heading">
        <h2 className="key">{printable(listed.key, 500)}</h2>
        <div className="row">
          <Button label="Reload the key" onClick={reload}>
            <Icon name="refresh" />
          </Button>
          {resource.data && (
            <Actions
              item={resource.data}
              type={listed.type}
              onChanged={reload}
              onDeleted={onDeleted}
            />
          )}
        </div>
      </header>
      <Loaded resource={resource}>{show}</Loaded>
    </>
  );
}
