/** Restores a backup, or a part of it, and reports what was left out. */
import { useState } from 'react';
import { DATABASES } from '../../base/databases.js';
import {
  EVICTIONS_PATH,
  type Evictions,
  evictedBetween,
  evictionsIn,
} from '../../protocol/http/omissions.js';
import { partialRestoreMessage } from '../../protocol/http/partialRestore.js';
import { describeRestore, type RestoreSummary } from '../../protocol/http/restoreOutcome.js';
import { ApiError, request, requestJson } from '../api/http.js';
import { Action } from '../ui/action.tsx';
import { Field, textOf } from '../ui/form.tsx';
import type { Outcome } from '../ui/outcomes.tsx';
import { Notice } from '../ui/states.tsx';

const RESTORE_PATH = '/cache/restore';
const RESTORE_AGAIN = 'restore the same file again, here or with orlop restore.';
/** A lost connection, the listener's limit on the duration of a request, and a proxy's errors. */
const NO_RESPONSE_STATUSES = [0, 408, 502, 504];

async function readEvictions(): Promise<Evictions | undefined> {
  try {
    return evictionsIn(await (await request(EVICTIONS_PATH)).text());
  } catch {
    return undefined;
  }
}

async function upload(form: FormData): Promise<RestoreSummary> {
  const query = new URLSearchParams();
  for (const name of ['database', 'prefix', 'merge', 'overwrite_strong'])
    if (textOf(form, name) !== '') query.set(name, textOf(form, name));
  const options = { method: 'POST', body: form.get('file') as File, isTransfer: true };
  try {
    return await requestJson(`${RESTORE_PATH}?${query}`, options);
  } catch (error) {
    // Any response of the node itself says whether the restore is partial.
    if (error instanceof ApiError && !NO_RESPONSE_STATUSES.includes(error.status)) throw error;
    throw new ApiError(0, partialRestoreMessage('The node did not respond', 0, RESTORE_AGAIN));
  }
}

const sentenceOf = (text: string): string => `${text.charAt(0).toUpperCase()}${text.slice(1)}.`;

async function restore(form: FormData): Promise<Outcome> {
  const before = await readEvictions();
  const summary = await upload(form);
  const evicted = evictedBetween(before, await readEvictions());
  const context = {
    merge: form.has('merge'),
    evicted,
    overwriteHint: 'tick "Overwrite strong keys"',
  };
  const { text, omissions, notes } = describeRestore(summary, context);
  const details = [...omissions, ...notes];
  const isWhole = omissions.length === 0;
  const verdict = isWhole ? 'Restore complete' : 'Restore incomplete';
  return { text: `${verdict}: ${text}.`, details: details.map(sentenceOf), isWhole };
}

function Modes() {
  const [mode, setMode] = useState<'merge' | 'overwrite_strong'>();
  // The two exclude each other.
  const box = (name: typeof mode, label: string) => (
    <label className="row">
      <input
        type="checkbox"
        name={name}
        value="true"
        checked={mode === name}
        onChange={() => setMode(mode === name ? undefined : name)}
      />
      {label}
    </label>
  );
  return (
    <>
      {box('merge', 'Merge: keep newer keys, and undo no deletes')}
      {box('overwrite_strong', 'Overwrite strong keys')}
      {mode === 'overwrite_strong' && (
        <Notice tone="warn">
          Counters and fencing tokens move back, and repeat their numbers.
        </Notice>
      )}
    </>
  );
}

export function Restore() {
  return (
    <Action
      button="Restore"
      variant="danger"
      title="Restore a backup"
      needs={['POST', RESTORE_PATH]}
      run={restore}
    >
      <p>
        The items of the file overwrite the keys with the same names in the whole cluster. Other
        keys stay, and so do strong keys that exist.
      </p>
      <Field label="Backup file, not compressed" name="file" type="file" required />
      <Field label="Only this database" name="database" type="number" min={0} max={DATABASES - 1} />
      <Field label="Only keys with this prefix" name="prefix" />
      <Modes />
    </Action>
  );
}
