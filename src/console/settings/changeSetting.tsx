/** The dialog that changes one setting, on one node or all. */
import { useState } from 'react';
import type { SettingsOutcome } from '../../protocol/http/diagnostics.js';
import { ROUTE_BY_ID } from '../../protocol/http/httpRoutes.js';
import type { SettingGroup } from '../../protocol/http/settingGroups.js';
import { postJson } from '../api/http.js';
import { Action } from '../ui/action.tsx';
import { Field, textOf } from '../ui/form.tsx';

const { path: PATH } = ROUTE_BY_ID.changeSettings;

interface ChangeProps {
  readonly setting: SettingGroup;
  readonly nodes: readonly string[];
  readonly onChange: () => void;
}

/** Throws unless every node has changed, so that the dialog stays open and names them. */
export function describeChange(name: string, { nodes }: SettingsOutcome): string {
  const changed = nodes.filter(({ saved }) => saved !== undefined).map(({ node }) => node);
  const summary = `Changed ${name} on ${changed.join(', ') || 'no node'}.`;
  const problems = nodes.flatMap(({ node, reason }) => (reason ? [`${node}: ${reason}.`] : []));
  if (problems.length > 0) throw new Error([summary, ...problems].join(' '));
  const unsaved = nodes.filter(({ saved }) => !saved).map(({ node }) => node);
  return unsaved.length === 0
    ? summary
    : `${summary} A restart undoes it on ${unsaved.join(', ')}.`;
}

function Fields({ setting: { help, variants }, nodes }: Omit<ChangeProps, 'onChange'>) {
  const [isReset, setReset] = useState(false);
  return (
    <>
      <Field
        label="Value"
        name="value"
        defaultValue={variants[0]?.value}
        hint={help}
        disabled={isReset}
      />
      <label className="row">
        <input type="checkbox" name="reset" onChange={(event) => setReset(event.target.checked)} />
        Return to the configured value
      </label>
      <label className="field">
        <span>Nodes</span>
        <select name="node">
          <option value="">All nodes</option>
          {nodes.map((node) => (
            <option key={node}>{node}</option>
          ))}
        </select>
      </label>
      <p>
        A node with a data directory keeps the value over a restart, in place of the configured one.
      </p>
    </>
  );
}

export function ChangeSetting({ setting, nodes, onChange }: ChangeProps) {
  const { name } = setting;
  const run = async (form: FormData): Promise<string> => {
    const settings = { [name]: form.has('reset') ? null : textOf(form, 'value').trim() };
    const body = { settings, node: textOf(form, 'node') || undefined };
    return describeChange(name, await postJson<SettingsOutcome>(PATH, body).finally(onChange));
  };
  return (
    <Action
      button="Change"
      label={`Change ${name}`}
      title={`Change ${name}`}
      confirm="Apply"
      needs={['POST', PATH]}
      run={run}
    >
      <Fields setting={setting} nodes={nodes} />
    </Action>
  );
}
