/** The administrative actions, each with its confirmation. */
import { useContext, useState } from 'react';
import { systemClock } from '../../base/clock.js';
import { DATABASES } from '../../base/databases.js';
import { systemTimers } from '../../base/timers.js';
import type { StatusDocument, StatusNode } from '../../protocol/http/clusterDocuments.js';
import { NODES_PATH, STATUS_PATH } from '../api/clusterPaths.js';
import { postJson, request, requestJson } from '../api/http.js';
import { UserContext } from '../api/permissions.js';
import { formatBytes } from '../format.js';
import { Action } from '../ui/action.tsx';
import { Field, textOf } from '../ui/form.tsx';
import type { Outcome } from '../ui/outcomes.tsx';
import { Notice } from '../ui/states.tsx';

const REBALANCE_PATH = '/cache/cluster/rebalance';
const RAISE_VERSION_PATH = '/cache/cluster/raise-version';
const REPLICAS_PATH = '/cache/cluster/replicas';
const UNSHARD_PATH = '/cache/cluster/unshard';
const BACKUP_PATH = '/cache/backup';
/** Time for the browser to start a download, after which the data may be released. */
const DOWNLOAD_START_MS = 60_000;

interface ChangeResponse {
  /** Absent while the change is in progress. */
  readonly topology_version?: number;
  readonly message?: string;
  readonly changes?: number;
}

/** The node's remarks on a change stay on the screen. */
async function describe(
  response: Promise<ChangeResponse>,
  done: string,
  follow?: Outcome['follow'],
): Promise<string | Outcome> {
  const { topology_version: version, message, changes } = await response;
  if (message === undefined) return changes === 0 ? 'Nothing to change.' : done;
  if (version !== undefined) return { text: `Done: ${message}.`, isWhole: true };
  return { text: `Not done at that time: ${message}.`, ...(follow && { follow }) };
}

async function departureOf(id: string, signal: AbortSignal): Promise<Outcome | undefined> {
  const { nodes } = await requestJson<StatusDocument>(STATUS_PATH, { signal });
  const isMember = nodes.some((node) => node.id === id && node.role !== 'none');
  return isMember ? undefined : { text: `Done: ${id} has left the cluster.`, isWhole: true };
}

export function AddNode() {
  const add = (form: FormData) =>
    describe(postJson(NODES_PATH, { address: textOf(form, 'address').trim() }), 'Node added.');
  return (
    <Action
      icon="add"
      button="Add node"
      variant="primary"
      title="Add a node"
      confirm="Add"
      needs={['POST', NODES_PATH]}
      run={add}
    >
      <p>
        The node must be running on its own, with the same cluster name and cluster key. It must
        have no keys: back them up if you need them, and clear it. It then joins this cluster and
        receives its share of the data.
      </p>
      <Field
        label="Gossip address"
        name="address"
        placeholder="10.0.0.4:7701"
        hint="By default, the gossip port is the client port plus 1."
        required
      />
    </Action>
  );
}

export function Rebalance() {
  return (
    <Action
      button="Rebalance"
      title="Rebalance the cluster"
      needs={['POST', REBALANCE_PATH]}
      run={() => describe(postJson(REBALANCE_PATH, {}), 'The weights are reset.')}
    >
      <p>
        Each owner gets back the weight that it was started with, and data migrates to match.
        Standbys stay as they are.
      </p>
    </Action>
  );
}

function CopiesFields({ factor }: { factor: number }) {
  const [copies, setCopies] = useState(factor);
  return (
    <>
      <Field
        label="Copies of each key"
        name="copies"
        type="number"
        min={1}
        max={7}
        defaultValue={factor}
        onChange={({ target }) => setCopies(target.valueAsNumber)}
        hint="With 1, the keys of a failed node are lost. With 2, a quorum needs both owners."
        required
      />
      {copies < factor && (
        <Loss warning={`each key keeps only ${copies} of its ${factor} copies`} />
      )}
    </>
  );
}

export function SetCopies({ factor }: { factor: number }) {
  const set = (form: FormData) =>
    describe(postJson(REPLICAS_PATH, { replicas: Number(form.get('copies')) }), 'Copies set.');
  return (
    <Action
      button="Set copies"
      title="Change the number of copies"
      needs={['POST', REPLICAS_PATH]}
      run={set}
    >
      <p>Data migrates to match, while requests go on. More copies leave room for fewer keys.</p>
      <CopiesFields factor={factor} />
    </Action>
  );
}

export function Unshard() {
  const unshard = (form: FormData) => {
    const databases = [Number(form.get('database'))];
    return describe(postJson(UNSHARD_PATH, { databases }), `Database ${databases} is unsharded.`);
  };
  return (
    <Action
      button="Unshard"
      title="Make a database unsharded"
      needs={['POST', UNSHARD_PATH]}
      run={unshard}
    >
      <p>All its keys get one master, so that scripts and job queues need no hash tags.</p>
      <Field
        label="Empty database"
        name="database"
        type="number"
        min={0}
        max={DATABASES - 1}
        required
      />
      <Notice tone="warn">
        The database must then fit on one node. <code>orlop cluster shard</code> is the way back.
      </Notice>
    </Action>
  );
}

export function RaiseVersion({ version }: { version: number }) {
  const raise = async () => {
    const response = postJson<ChangeResponse>(RAISE_VERSION_PATH, { version });
    const done = `The cluster version is ${version}.`;
    return 'cluster_version' in (await response) ? done : describe(response, done);
  };
  return (
    <Action
      button="Raise version"
      title={`Raise the cluster version to ${version}`}
      confirm="Raise"
      needs={['POST', RAISE_VERSION_PATH]}
      run={raise}
    >
      <p>All members support version {version}. Raising it turns on its formats and commands.</p>
      <Notice tone="warn">
        This cannot be undone: nodes can no longer be rolled back to an earlier release.
      </Notice>
    </Action>
  );
}

async function downloadBackup(cluster: string): Promise<string> {
  const response = await request(`${BACKUP_PATH}?scope=cluster`, {
    method: 'POST',
    isTransfer: true,
  });
  const blob = await response.blob().catch(() => {
    throw new Error('The backup was interrupted, or is too large for the browser.');
  });
  const time = new Date(systemClock.nowMs()).toISOString().replace(/[-:]|\.\d+/g, '');
  const link = document.createElement('a');
  link.href = URL.createObjectURL(blob);
  link.download = `${cluster || 'cache'}-${time}.orlop`;
  link.click();
  systemTimers.after(DOWNLOAD_START_MS, () => URL.revokeObjectURL(link.href));
  return `Downloaded ${link.download} (${formatBytes(blob.size)}).`;
}

export function Backup() {
  const cluster = useContext(UserContext)?.cluster ?? '';
  return (
    <Action
      button="Back up"
      title="Back up the cluster"
      confirm="Download"
      needs={['POST', BACKUP_PATH]}
      run={() => downloadBackup(cluster)}
    >
      <p>
        The file has all keys of the cluster. The browser holds it until it is complete, so for more
        than a few gigabytes, run <code>orlop backup</code>.
      </p>
    </Action>
  );
}

/** A loss of copies, without whose acceptance the form cannot be submitted. */
function Loss({ warning }: { warning: string | undefined }) {
  if (warning === undefined) return null;
  return (
    // A different warning must be accepted again.
    <div key={warning} className="stack">
      <Notice tone="warn">Warning: {warning}.</Notice>
      <label className="row">
        <input type="checkbox" name="force" required /> Accept this loss
      </label>
    </div>
  );
}

function WeightFields({ node: { weight, removal_warning: warning } }: { node: StatusNode }) {
  const [isZero, setZero] = useState(false);
  return (
    <>
      <Field
        label="Weight"
        name="weight"
        type="number"
        min={0}
        max={1000}
        defaultValue={weight ?? 1}
        onChange={({ target }) => setZero(target.valueAsNumber === 0)}
        hint="With 0, the node becomes a standby and holds no data."
        required
      />
      {isZero && weight !== 0 && (
        <Loss warning={warning && `weight 0 acts like a removal, and ${warning}`} />
      )}
    </>
  );
}

function SetWeight({ node }: { node: StatusNode }) {
  const { id } = node;
  const setWeight = (form: FormData) =>
    describe(postJson(NODES_PATH, { id, weight: Number(form.get('weight')) }), 'Weight set.');
  return (
    <Action
      button="Weight"
      label={`Set the weight of ${id}`}
      title={`Set the weight of ${id}`}
      confirm="Set weight"
      needs={['POST', NODES_PATH]}
      run={setWeight}
    >
      <p>A node's share of the data is proportional to its weight. Data migrates to match.</p>
      <WeightFields node={node} />
    </Action>
  );
}

export function NodeActions({ node }: { node: StatusNode }) {
  const { id, role, status, removal_warning: warning } = node;
  const path = `${NODES_PATH}/${encodeURIComponent(id)}`;
  if (role === 'none' || role === 'joining') return null;
  const isUp = status === 'alive' || status === 'suspect';
  const verb = isUp ? 'Decommission' : 'Forget';
  // The node refuses a loss that the user has not seen and accepted.
  const remove = (form: FormData) => {
    const url = form.has('force') ? `${path}?force` : path;
    const response = requestJson<ChangeResponse>(url, { method: 'DELETE' });
    return describe(response, `${id} is being removed.`, (signal) => departureOf(id, signal));
  };
  return (
    <div className="row end">
      <SetWeight node={node} />
      <Action
        // Both send one request, so a change of state must close the other one's dialog.
        key={verb}
        button={verb}
        label={`${verb} ${id}`}
        variant="danger"
        title={`${verb} ${id}`}
        needs={['DELETE', path]}
        run={remove}
      >
        <p>
          {isUp
            ? 'The node hands its data over to the others, leaves the cluster and exits. After a ' +
              'restart it stays out, until you add it.'
            : 'The node is removed from the cluster, and the others copy its partitions from the ' +
              'remaining replicas.'}
        </p>
        <Loss warning={warning} />
      </Action>
    </div>
  );
}
