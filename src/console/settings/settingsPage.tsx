/** The settings of all nodes. Those that can change at run time come first. */
import { useState } from 'react';
import type { ByNode, Diagnostics } from '../../protocol/http/diagnostics.js';
import { ROUTE_BY_ID } from '../../protocol/http/httpRoutes.js';
import { groupSettings, type SettingGroup } from '../../protocol/http/settingGroups.js';
import { useJson } from '../api/resource.js';
import { printable } from '../format.js';
import { Choice, Filter } from '../ui/form.tsx';
import { Badge, Card, Page } from '../ui/layout.tsx';
import { Loaded, Permitted, Unreachable } from '../ui/states.tsx';
import { type Column, Table } from '../ui/table.tsx';
import { ChangeSetting } from './changeSetting.tsx';

const { path: PATH } = ROUTE_BY_ID.getSettings;
const POLL_MS = 10_000;

const differs = ({ variants }: SettingGroup): boolean =>
  variants.some(({ value }) => value !== variants[0]?.value);

const VIEWS = {
  All: () => true,
  'Not default': ({ variants }: SettingGroup) =>
    variants.some((it) => it.origin !== 'default' || it.after_restart !== undefined),
  Different: differs,
};
type View = keyof typeof VIEWS;

function Name({ setting }: { setting: SettingGroup }) {
  return (
    <>
      <strong>{setting.name}</strong>
      {differs(setting) && <Badge tone={setting.dynamic ? 'warn' : 'neutral'}>nodes differ</Badge>}
      <small>{setting.help}</small>
    </>
  );
}

function Values({ setting: { variants } }: { setting: SettingGroup }) {
  return (
    <ul className="variants">
      {variants.map(({ value, origin, configured, after_restart, nodes }) => (
        <li key={nodes[0]}>
          <code>{printable(value) || '–'}</code>
          {after_restart !== undefined && (
            <Badge tone="info">{`after a restart: ${printable(after_restart) || 'none'}`}</Badge>
          )}
          <small>
            {variants.length > 1 && `${nodes.join(', ')} · `}
            {printable(origin)}
            {configured !== undefined && ` · configured: ${printable(configured) || 'none'}`}
          </small>
        </li>
      ))}
    </ul>
  );
}

function columnsOf(nodes: readonly string[], reload: () => void): Column<SettingGroup>[] {
  return [
    { title: 'Setting', kind: 'name', cell: (setting) => <Name setting={setting} /> },
    { title: 'Value and origin', kind: 'wide', cell: (setting) => <Values setting={setting} /> },
    {
      title: 'Change',
      kind: 'actions',
      cell: (setting) =>
        setting.dynamic ? (
          <div className="row end">
            <ChangeSetting setting={setting} nodes={nodes} onChange={reload} />
          </div>
        ) : (
          <small>Needs a restart</small>
        ),
    },
  ];
}

function Settings() {
  const report = useJson<ByNode<Diagnostics['config']>>(PATH, POLL_MS);
  const [view, setView] = useState<View>('All');
  const [filter, setFilter] = useState('');
  const nodes = report.data?.nodes ?? [];
  const rows = groupSettings(nodes)
    .filter(
      (it) =>
        VIEWS[view](it) && `${it.name} ${it.help}`.toLowerCase().includes(filter.toLowerCase()),
    )
    .sort((a, b) => Number(b.dynamic) - Number(a.dynamic) || a.name.localeCompare(b.name));
  const names = nodes.map(({ node }) => node);
  const columns = columnsOf(names, report.reload);
  const controls = (
    <>
      <Filter onChange={setFilter} />
      <Choice label="Show" options={Object.keys(VIEWS) as View[]} value={view} onChange={setView} />
    </>
  );
  return (
    <Card title="Current values" subtitle="Secrets are never shown" actions={controls}>
      <Loaded resource={report}>
        <div className="stack settings">
          <Unreachable nodes={report.data?.unreachable} />
          <Table
            label="settings"
            columns={columns}
            rows={rows}
            idOf={({ name }) => name}
            emptyText="No setting matches"
          />
        </div>
      </Loaded>
    </Card>
  );
}

export function SettingsPage() {
  return (
    <Page title="Settings" subtitle="A change lasts until the node restarts">
      <Permitted path={PATH}>
        <Settings />
      </Permitted>
    </Page>
  );
}
