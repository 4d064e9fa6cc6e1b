/** The value of a strong key, and the dialogs that create, edit and delete one. */
import { useCallback } from 'react';
import type { JsonKey } from '../../protocol/http/diagnostics.js';
import { formatDuration, printable } from '../format.js';
import { draftIn } from '../keys/bytesField.tsx';
import { hexDump, indentJson } from '../keys/encoding.js';
import { CreateAction, DELETE_ANYWAY, EditFields, ttlIn } from '../keys/keyActions.tsx';
import { KeyView, StoredValue, useLiveKey } from '../keys/keyView.tsx';
import { Action } from '../ui/action.tsx';
import { TextArea, textOf } from '../ui/form.tsx';
import { Facts } from '../ui/layout.tsx';
import {
  createItem,
  deleteItem,
  KEYS_PATH,
  readItem,
  type StrongItem,
  updateItem,
} from './strongApi.js';

export const formatExpiry = (ttlMs: number | undefined): string =>
  ttlMs === undefined ? 'never' : `in ${formatDuration(ttlMs)}`;

export function CreateStrongKey({ onCreated }: { onCreated: () => void }) {
  const create = async (form: FormData): Promise<void> => {
    await createItem(textOf(form, 'key'), textOf(form, 'value'), ttlIn(form));
    onCreated();
  };
  return (
    <CreateAction title="Create a strong key" needs={['PUT', `${KEYS_PATH}/`]} run={create}>
      <TextArea label="Value" name="value" rows={9} />
    </CreateAction>
  );
}

interface ActionsProps {
  readonly item: StrongItem;
  readonly onChanged: () => void;
  readonly onDeleted: () => void;
}

function Actions({ item, onChanged, onDeleted }: ActionsProps) {
  const name = printable(item.key, 60);
  return (
    <>
      <Action
        button="Edit"
        title={`Edit ${name}`}
        confirm="Save"
        needs={['PUT', `${KEYS_PATH}/`]}
        run={(form) => updateItem(item, draftIn(form, 'value')).then<void>(onChanged)}
        done="Value saved."
        isSnapshot
      >
        <EditFields {...item} />
      </Action>
      <Action
        button="Delete"
        variant="danger"
        title={`Delete ${name}`}
        needs={['DELETE', `${KEYS_PATH}/`]}
        run={(form) => deleteItem(item, form.has('force')).then<void>(onDeleted)}
        override={DELETE_ANYWAY}
        done="Key deleted."
        isSnapshot
      >
        <p>This cannot be undone.</p>
      </Action>
    </>
  );
}

function Value({ item }: { item: StrongItem }) {
  const { value, format } = item;
  const isHex = format === 'Hex';
  const text = isHex ? hexDump(value) : new TextDecoder().decode(value);
  return <StoredValue text={(format === 'JSON' && indentJson(text)) || text} isHex={isHex} />;
}

type StrongKeyProps = Omit<ActionsProps, 'item'> & { readonly listed: JsonKey };

export function StrongKey({ listed, onChanged, onDeleted }: StrongKeyProps) {
  const resource = useLiveKey(
    useCallback((signal: AbortSignal) => readItem(listed, signal), [listed]),
  );
  const reload = (): void => {
    resource.reload();
    onChanged();
  };
  const actions = (item: StrongItem) => (
    <Actions item={item} onChanged={reload} onDeleted={onDeleted} />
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
