/** The life of one cluster, from empty hosts on. Each test builds on those before it. */
import { createHash, type X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { createReadStream, readFileSync, statSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { parse } from 'yaml';
import { packageFile } from '../../src/base/packageRoot.js';
import { VERSION } from '../../src/base/version.js';
import { expectDurableQueue } from '../deploy/support/queue.js';
import {
  failingPlay,
  LOG,
  MONITOR_KEY,
  NEXT_TOKEN,
  NODEJS_ARCHIVE,
  play,
  RECIPE,
  repack,
  SECRETS,
  SECRETS_DIR,
  SETTINGS,
  setHosts,
  setUpControlMachine,
  setVariables,
  TOKEN,
  USERS,
  viewSecret,
  watchProcesses,
} from './control.js';
import { Application } from './data.js';
import {
  addressOf,
  bootHosts,
  CLIENT,
  check,
  DEVICE,
  HOSTS,
  type Host,
  invocationOf,
  OUTSIDER,
  POLLING,
  probe,
  ssh,
  WORK,
} from './hosts.js';
import { clientTls, request } from './https.js';

const FIRST: readonly Host[] = ['cache-1', 'cache-2', 'cache-3'];
const LAST: readonly Host[] = ['cache-1', 'cache-3', 'cache-4'];
const FIRST_HOSTS = { 'cache-1': { disk_device: DEVICE }, 'cache-2': {}, 'cache-3': {} };
const BACKUP = join(WORK, 'cluster.orlop.gz');
const PLAINTEXT = {
  orlop_tls_mode: 'plaintext',
  orlop_tls_client_auth: 'none',
  orlop_tls_clients: [],
};

const application = new Application(TOKEN);
const processes = watchProcesses();

const onEach = (hosts: readonly Host[], script: string): Promise<string[]> =>
  Promise.all(hosts.map((host) => ssh(host, script)));
const invocations = (hosts = FIRST): Promise<string[]> => Promise.all(hosts.map(invocationOf));
const sha256 = async (path: string): Promise<string> =>
  (await check('sha256sum', path)).slice(0, 64);

const shopKeys = async (): Promise<string[]> => (await viewSecret('api-keys/shop')).split('\n');
/** The status with which each node responds to a read. 404 means that it was permitted. */
const readStatuses = (apiKey: string | undefined, key = 'shop:1'): Promise<unknown[]> =>
  Promise.all(FIRST.map(async (host) => (await request(host, `/v1/keys/${key}`, apiKey)).status));

async function expectHealthy(hosts: readonly Host[]): Promise<void> {
  // On a busy machine, gossip can briefly take a slow node for dead.
  await vi.waitFor(async () => {
    for (const host of hosts) {
      const { health, nodes } = await application.status(host);
      expect(health).toEqual({ overall: 'healthy', issues: [] });
      expect(nodes.filter(({ role }) => role === 'owner').map(({ id }) => id)).toEqual(hosts);
    }
  }, POLLING);
}

async function expectNoRestart(action: () => Promise<unknown>, hosts = FIRST): Promise<void> {
  const before = await invocations(hosts);
  await action();
  expect(await invocations(hosts)).toEqual(before);
}

/** Expects that every node restarts, and that each is back before the next one stops. */
async function expectRollingRestart(action: () => Promise<unknown>): Promise<void> {
  const before = await invocations();
  await action();
  expect((await invocations()).filter((id) => before.includes(id))).toEqual([]);
  // The hosts share one monotonic clock.
  const show = 'systemctl show orlop -P';
  const script = `${show} ActiveExitTimestampMonotonic; ${show} ActiveEnterTimestampMonotonic`;
  const times = (await onEach(FIRST, script)).flatMap((text) => text.split('\n').map(Number));
  expect(times).toEqual(times.toSorted((a, b) => a - b));
}

beforeAll(async () => {
  await Promise.all([bootHosts(), setUpControlMachine()]);
  setHosts(FIRST_HOSTS);
});

describe('the disk role', () => {
  const format = 'site.yml --tags disk --limit cache-1';

  it.each([
    ['a file system', `mkfs.ext4 -q -L other ${DEVICE}`, 'holds data (ext4)'],
    ['raw data', `echo data | dd of=${DEVICE} bs=1M seek=300 conv=fsync`, 'not all zeros'],
  ])('refuses a device with %s, and leaves it unchanged', async (_, prepare, message) => {
    await ssh('cache-1', prepare);
    const before = await sha256(DEVICE);
    expect(await failingPlay(format)).toContain(message);
    expect(await sha256(DEVICE)).toBe(before);
    await check('blkdiscard', '--force', '--zeroout', DEVICE);
  });
});

describe('site.yml', () => {
  it('changes nothing on an empty host with --check', async () => {
    const [changes] = await play('site.yml --check --limit cache-1');
    expect(changes).toBeGreaterThan(0);
    await ssh('cache-1', 'test ! -e /etc/orlop; test ! -e /opt/orlop; ! id orlop');
    expect(await ssh('cache-1', `wipefs ${DEVICE}`)).toBe('');
    expect(await probe('cache-1', 9999, OUTSIDER)).toBe('refused');
  });

  it('takes three empty hosts without network to a healthy cluster', async () => {
    await play('site.yml');
    await expectHealthy(FIRST);
    expect(await ssh('cache-2', 'orlop cluster status')).toContain('cluster orlop: healthy');
    await onEach(FIRST, 'systemctl is-active chrony; systemctl is-enabled orlop');
  });

  it('gives the application the queue of docs/production.md', async () => {
    const example = packageFile('ansible', 'inventory', 'group_vars', 'orlop', 'vars.yml');
    expect(parse(readFileSync(example, 'utf8'))).toEqual(RECIPE);
    const [password, tls] = [await viewSecret('api-keys/app'), await clientTls()];
    const master = new RegExp(`^(${FIRST.map(addressOf).join('|')})$`);
    await expectDurableQueue({ host: addressOf('cache-1'), password, tls }, master);
  });

  it('installs a command that can load the cluster', async () => {
    const report = await ssh('cache-2', 'orlop bench --duration 1s --rate 500 --keys 100 --json');
    expect(JSON.parse(report).results).toMatchObject([{ p50Us: expect.any(Number), errors: [] }]);
  });

  it('reports changed=0 on a second run', async () => {
    await expectNoRestart(async () => expect(await play('site.yml')).toEqual([0, 0, 0]));
  });

  it('reports a pending change with --check, without applying it', async () => {
    await expectNoRestart(async () => {
      expect(await play('site.yml --check --limit cache-1', { orlop_memory: '96mb' })).toEqual([1]);
    });
    await ssh('cache-1', 'grep -x "memory: 64mb" /etc/orlop/orlop.yaml');
  });

  it('mounts the data device, now and at boot', async () => {
    const mount = await ssh('cache-1', 'findmnt -no SOURCE,OPTIONS /var/lib/orlop');
    expect(mount).toMatch(new RegExp(`^${DEVICE} .*noatime`));
    const uuid = await ssh('cache-1', `blkid -p -s UUID -o value ${DEVICE}`);
    expect(await ssh('cache-1', 'findmnt --fstab -no SOURCE /var/lib/orlop')).toBe(`UUID=${uuid}`);
  });

  it('writes kernel parameters that exist', async () => {
    const names = 'sed -n "s/ = .*//p" /etc/sysctl.d/60-orlop.conf';
    expect(await ssh('cache-1', `sysctl $(${names})`)).toContain('vm.swappiness');
  });
});

describe('TLS', () => {
  const served = async (): Promise<X509Certificate | undefined> =>
    (await request('cache-1', '/livez')).certificate;

  it('refuses plain text, and clients without a certificate', async () => {
    await expect(fetch(`http://${addressOf('cache-1')}:7700/livez`)).rejects.toThrow();
    const { ca } = await clientTls();
    const refused = await request('cache-1', '/cache/cluster/status', TOKEN, { ca });
    expect(refused.status).toBe(401);
  });

  it('installs a given certificate without a restart', async () => {
    const [cert, key, caKey] = ['given.pem', 'given.key', 'ca.key'].map((name) => join(WORK, name));
    const ca = join(SECRETS_DIR, 'ca.pem');
    writeFileSync(`${caKey}`, await viewSecret('ca.key'));
    const command = [
      `openssl req -x509 -newkey rsa:2048 -noenc -subj /CN=given -keyout ${key} -out ${cert}`,
      `-CA ${ca} -CAkey ${caKey} -addext basicConstraints=CA:FALSE`,
      `-addext subjectAltName=IP:${addressOf('cache-1')}`,
    ];
    await check(...command.join(' ').split(' '));
    const given = {
      orlop_tls_mode: 'given',
      orlop_tls_clients: [],
      orlop_tls_cert_file: cert,
      orlop_tls_key_file: key,
      orlop_tls_ca_file: ca,
    };
    await expectNoRestart(async () => {
      const failure = await failingPlay('upgrade.yml --limit cache-2', given);
      expect(failure).toContain(`lacks the subject alternative name ${addressOf('cache-2')}`);
      await play('upgrade.yml --limit cache-1', given);
      await expect.poll(async () => (await served())?.subject, POLLING).toBe('CN=given');
    });
  });

  it('issues a certificate for a new name, and adds a user, without a restart', async () => {
    const orlop_users = { ...USERS, late: { roles: ['reader'] } };
    setVariables({ orlop_tls_names: ['cache.example.com'], orlop_users });
    await expectNoRestart(() => play('upgrade.yml'));
    const names = `IP Address:${addressOf('cache-1')}, DNS:cache.example.com`;
    await expect.poll(async () => (await served())?.subjectAltName, POLLING).toBe(names);
    const key = await viewSecret('api-keys/late');
    await expect.poll(() => readStatuses(key), POLLING).toEqual([404, 404, 404]);
  });
});

describe('users', () => {
  it('have their roles, with generated and with given keys', async () => {
    const [key] = await shopKeys();
    expect(await readStatuses(key)).toEqual([404, 404, 404]);
    expect(await readStatuses(key, 'other:1')).toEqual([403, 403, 403]);
    expect((await request('cache-2', '/metrics', MONITOR_KEY)).status).toBe(200);
    expect(await readStatuses(MONITOR_KEY)).toEqual([403, 403, 403]);
  });
});

describe('rotate-keys.yml', () => {
  const step = (name: string): string =>
    `rotate-keys.yml -e orlop_rotate_user=shop -e orlop_rotate_step=${name}`;

  /** Expects that every node accepts `key` for as long as `action` runs, and none restarts. */
  async function expectAccepted(key: string | undefined, action: () => Promise<unknown>) {
    const statuses = new Set<unknown>();
    let isDone = false;
    const read = async (): Promise<void> => {
      for (; !isDone; await sleep(200)) {
        for (const status of await readStatuses(key)) statuses.add(status);
      }
    };
    const run = expectNoRestart(action).finally(() => {
      isDone = true;
    });
    await Promise.all([run, read()]);
    expect([...statuses]).toEqual([404]);
  }

  it('adds a second key, while the first keeps working', async () => {
    await ssh('cache-3', 'cp -p /etc/orlop/users.yaml /root/users.yaml');
    const [old] = await shopKeys();
    await expectAccepted(old, () => play(step('add')));
    const keys = await shopKeys();
    expect(keys).toEqual([expect.any(String), old]);
    expect(await readStatuses(keys[0])).toEqual([404, 404, 404]);
  });

  it('retires no key until an interrupted first step is completed', async () => {
    await ssh('cache-3', 'mv /root/users.yaml /etc/orlop/users.yaml');
    const keys = await shopKeys();
    const status = async (): Promise<unknown> =>
      (await request('cache-3', '/v1/keys/shop:1', keys[0])).status;
    await expect.poll(status, { ...POLLING, interval: 2_000 }).toBe(401);
    await expectAccepted(keys[1], async () => {
      expect(await failingPlay(step('retire'))).toContain('cache-3 does not accept the new key');
      expect(await play(step('add'))).toEqual([0, 0, 1]);
    });
    expect(await shopKeys()).toEqual(keys);
  });

  it('retires the old key, while the new one keeps working', async () => {
    const [key, old] = await shopKeys();
    await expectAccepted(key, () => play(step('retire')));
    expect(await readStatuses(old)).toEqual([401, 401, 401]);
    expect(await shopKeys()).toEqual([key]);
  });
});

describe('the unit', () => {
  it('has an exposure of at most 2.0', async ({ annotate }) => {
    const report = await ssh('cache-1', 'systemd-analyze security orlop');
    const exposure = Number(/exposure level for orlop.service: ([\d.]+)/.exec(report)?.[1]);
    await annotate(`exposure ${exposure}`);
    expect(exposure).toBeLessThanOrEqual(2);
  });

  it('runs as its own user with its limits, and reports its status', async () => {
    const pid = await ssh('cache-1', 'systemctl show -P MainPID orlop');
    expect(await ssh('cache-1', `ps -o user= ${pid}`)).toBe('orlop');
    expect(await ssh('cache-1', `cat /proc/${pid}/limits`)).toMatch(/open files +4000/);
    const status = (): Promise<string> => ssh('cache-1', 'systemctl show -P StatusText orlop');
    await expect.poll(status, POLLING).toContain('serving');
  });

  it('feeds the watchdog', async () => {
    const fed = (): Promise<string> =>
      ssh('cache-1', 'systemctl show -P WatchdogTimestampMonotonic orlop');
    await expectNoRestart(async () => expect.poll(fed, POLLING).not.toBe(await fed()));
  });

  it('restarts a node that was killed', async () => {
    const before = await invocationOf('cache-3');
    await ssh('cache-3', 'systemctl kill --signal KILL orlop');
    await expect.poll(() => invocationOf('cache-3'), POLLING).not.toBe(before);
    await expectHealthy(FIRST);
  });
});

describe('the firewall', () => {
  it('keeps every port of sshd open', async () => {
    for (const port of [22, 2222]) {
      expect(await ssh('cache-1', 'hostname', port)).toBe('cache-1');
      expect(await probe('cache-1', port, OUTSIDER)).toBe('open');
    }
  });

  it('opens the client port only to clients, and drops the rest', async () => {
    expect(await probe('cache-1', 7700, CLIENT)).toBe('open');
    expect(await probe('cache-1', 7700, OUTSIDER)).toBe('dropped');
    expect(await probe('cache-1', 9999, OUTSIDER)).toBe('dropped');
  });

  it('survives nftables.service, which flushes all rules', async () => {
    for (const verb of ['start', 'reload', 'stop']) {
      await ssh('cache-1', `systemctl ${verb} nftables; nft list table inet orlop`);
    }
  });
});

describe('bad input stops the play, is named, and leaves the nodes running', () => {
  const nextKey = ['{{ vault_next_cluster_key }}'];
  // One host is enough where every host would fail in the same way.
  const site = 'site.yml --limit cache-1';
  const upgrade = 'upgrade.yml --limit cache-1';

  it.each([
    ['a wrong type', site, { orlop_port: 'high' }, /argument '+orlop_port'+ is of type/],
    ['a misspelled variable', site, { orlop_memroy: '1gb' }, /orlop_memroy is not a known/],
    ['a short token', site, { orlop_auth_token: 'short' }, /orlop_auth_token must be/],
    ['a missing package', upgrade, { orlop_package: '/none' }, /orlop_package must be/],
    ['an invalid setting', upgrade, { orlop_settings: { fsync: 'often' } }, /fsync.*always/],
    ['a remote key', site, { orlop_settings: { 'remote-key': 'us=a' } }, /use remote-key-file/],
    ['an abrupt key change', upgrade, { orlop_cluster_keys: nextKey }, /Rotate in three/],
    ['a change to plain text', upgrade, PLAINTEXT, /Stop all nodes first/],
    ['lost secrets', upgrade, { orlop_secrets_dir: join(WORK, 'none') }, /Restore orlop_secrets/],
    ['a short API key', upgrade, { orlop_users: { a: { roles: [], api_keys: ['b'] } } }, /32 to/],
    ['an unknown role', upgrade, { orlop_users: { a: { roles: ['chief'] } } }, /validate.*chief/],
    ['an unknown node', 'remove-node.yml', { orlop_node: 'cache-9' }, /cache-9 is not a host/],
    ['too few nodes left', 'remove-node.yml', { orlop_node: 'cache-2' }, /too few nodes/],
    [
      'a wrong network',
      `${site} --tags firewall`,
      { firewall_client_networks: ['office'] },
      /firewall_client_networks must be/,
    ],
  ])('%s', async (_, command, variables, message) => {
    const state = [
      'systemctl show -p ActiveState -p InvocationID orlop',
      'sha256sum /etc/orlop/* /etc/systemd/system/orlop.service',
    ].join('; ');
    const before = await onEach(FIRST, state);
    expect(await failingPlay(command, variables)).toMatch(message);
    expect(await onEach(FIRST, state)).toEqual(before);
  });

  it('a key file that only root can read', async () => {
    await ssh('cache-1', 'umask 077; head -c 32 /dev/urandom | base64 > /srv/data-key');
    const orlop_settings = { 'data-key-file': '/srv/data-key' };
    await expectNoRestart(async () => {
      expect(await failingPlay(upgrade, { orlop_settings })).toContain('cannot read the key file');
    });
    await ssh('cache-1', 'test -z "$(grep data-key /etc/orlop/orlop.yaml)"');
  });

  it('an unreachable host', async () => {
    setHosts({ ...FIRST_HOSTS, 'cache-3': { ansible_port: 23, ansible_ssh_timeout: 3 } });
    onTestFinished(() => setHosts(FIRST_HOSTS));
    await expectNoRestart(async () => {
      expect(await failingPlay('rolling-restart.yml')).toContain('[cache-3]: UNREACHABLE');
    });
  });

  it('a tarball without dependencies', async () => {
    const bare = join(WORK, 'bare.tar');
    await check('tar', '-C', packageFile(), '-cf', bare, './package.json', './dist/src');
    await expectNoRestart(async () => {
      expect(await failingPlay(upgrade, { orlop_package: bare })).toContain('pack:server');
    });
  });
});

describe('rolling-restart.yml', () => {
  it('restarts one node at a time under load, and loses no acknowledged write', async () => {
    await expectRollingRestart(() => application.writeDuring(() => play('rolling-restart.yml')));
    await expectHealthy(FIRST);
    expect(await application.lostKeys()).toEqual([]);
  });

  it('stops no node while another is down', async () => {
    await ssh('cache-3', 'systemctl stop orlop');
    await expectNoRestart(async () => {
      const failure = await failingPlay('rolling-restart.yml', { orlop_wait_seconds: 3 });
      expect(failure).toMatch(/not ready after 3 s.*(cache-3|10\.77\.0\.3)/);
    }, ['cache-1', 'cache-2']);
    await ssh('cache-3', 'systemctl start orlop');
  });
});

describe('upgrade.yml', () => {
  it('stops at the first node that fails to start', async () => {
    const broken = await repack('broken', 'dist/src/main.js', (text) =>
      text.replace('\n', "\nif (process.argv[2] === 'serve') process.exit(70);\n"),
    );
    await expectNoRestart(async () => {
      expect(await failingPlay('upgrade.yml', { orlop_package: broken })).toContain('[cache-1]');
    }, ['cache-2', 'cache-3']);
    expect(await application.lostKeys()).toEqual([]);
  });

  it('rolls that node back when it is run with the previous tarball', async () => {
    await expectNoRestart(() => play('upgrade.yml'), ['cache-2', 'cache-3']);
    await expectHealthy(FIRST);
  });

  it('upgrades one node at a time under load, and loses no acknowledged write', async () => {
    const next = await repack('next', 'build/bundle/command/base.js', (text) =>
      text.replace(`"${VERSION}"`, '"99.0.0"'),
    );
    setVariables({ orlop_package: next });
    await expectRollingRestart(() => application.writeDuring(() => play('upgrade.yml')));
    await expectHealthy(FIRST);
    const { nodes } = JSON.parse(await ssh('cache-1', 'orlop cluster nodes --json'));
    expect(nodes).toMatchObject(FIRST.map(() => ({ version: '99.0.0' })));
    expect(await application.lostKeys()).toEqual([]);
  });

  it('is finished by raise-version.yml, which restarts no node', async () => {
    await expectNoRestart(() => play('raise-version.yml'), FIRST);
  });

  it('changes the copies and unshards a database with site.yml', async () => {
    await ssh('cache-1', 'orlop cluster shard all --timeout 60s');
    const orlop_settings = { ...SETTINGS, 'unsharded-databases': '2,9' };
    // The second run restores what the later tests expect.
    for (const replicas of [2, 3]) {
      setVariables({ orlop_settings: { ...orlop_settings, replicas } });
      await play('site.yml --tags orlop');
      await expectHealthy(FIRST);
      expect(await application.status('cache-1')).toMatchObject({
        replication: { copies: replicas },
        partitioning: { unsharded_databases: [{ database: 2 }, { database: 9 }] },
      });
    }
    expect(await application.lostKeys()).toEqual([]);
  });

  it('rolls out a new auth token and an additional cluster key', async () => {
    setVariables({
      orlop_auth_token: '{{ vault_next_token }}',
      orlop_cluster_keys: '{{ vault_orlop_cluster_keys + [vault_next_cluster_key] }}',
    });
    await expectRollingRestart(() => play('upgrade.yml'));
    application.token = NEXT_TOKEN;
    await expectHealthy(FIRST);
  });

  it('changes no cluster key while one node has missed a step of the rotation', async () => {
    const file = '/etc/orlop/cluster-keys';
    await ssh('cache-3', `sed -i.saved 2d ${file}`);
    const before = await onEach(FIRST, `sha256sum ${file}`);
    const orlop_cluster_keys = '{{ [vault_next_cluster_key] + vault_orlop_cluster_keys }}';
    expect(await failingPlay('upgrade.yml', { orlop_cluster_keys })).toContain('Rotate in three');
    expect(await onEach(FIRST, `sha256sum ${file}`)).toEqual(before);
    await ssh('cache-3', `mv ${file}.saved ${file}`);
  });
});

describe('add-node.yml', () => {
  it('adds a node under load, with Node.js from a download that it verifies', async () => {
    const server = createServer((_, response) => createReadStream(NODEJS_ARCHIVE).pipe(response));
    await once(server.listen(8080, CLIENT), 'listening');
    onTestFinished(() => void server.close());
    setVariables({
      orlop_nodejs_source: "{{ 'download' if inventory_hostname == 'cache-4' else 'archive' }}",
      orlop_nodejs_url: `http://${CLIENT}:8080/nodejs.tar`,
      orlop_nodejs_sha256: await sha256(NODEJS_ARCHIVE),
    });
    setHosts({ ...FIRST_HOSTS, 'cache-4': {} });
    const orlop_node = 'cache-4';
    const orlop_nodejs_sha256 = createHash('sha256').digest('hex');
    await expectNoRestart(async () => {
      const failure = await failingPlay('add-node.yml', { orlop_node, orlop_nodejs_sha256 });
      expect(failure).toMatch(/checksum .* did not match/);
      await application.writeDuring(() => play('add-node.yml', { orlop_node }));
    });
    await expectHealthy(HOSTS);
    expect((await application.status('cache-4')).nodes[3]?.keys).toBeGreaterThan(0);
    expect(await application.lostKeys()).toEqual([]);
  });
});

describe('backup.yml', () => {
  it('writes every key once, although no node has all of them', async () => {
    await play('backup.yml', { orlop_backup_file: BACKUP });
    const main = packageFile('dist', 'src', 'main.js');
    const summary = await check(process.execPath, main, 'restore', BACKUP, '--check', '--json');
    const backedUp = JSON.parse(summary).items;
    expect(backedUp).toBeGreaterThanOrEqual(application.acknowledged.length);
    expect(backedUp).toBeLessThanOrEqual(application.attempts);
    expect(statSync(BACKUP).mode & 0o777).toBe(0o600);
    expect(await ssh('cache-1', 'ls /var/tmp')).not.toContain('orlop-backup');
  });

  it('does not overwrite a backup', async () => {
    expect(await failingPlay('backup.yml', { orlop_backup_file: BACKUP })).toContain('a new file');
  });
});

describe('scheduled backups', () => {
  const schedule = { orlop_backup_schedule: '*/10 * * * * *', orlop_backup_keep: 100 };
  const lastBackup = async (): Promise<string | undefined> =>
    JSON.parse(await ssh('cache-1', 'orlop cluster status --json')).backups?.location;

  it('are off by default, and a wrong schedule is refused', async () => {
    const failure = await failingPlay('site.yml', { orlop_backup_schedule: 'sometimes' });
    expect(failure).toContain('must be a cron expression');
    expect(await lastBackup()).toBeUndefined();
  });

  it('have every key, and only the service user can read them', async () => {
    await play('site.yml', { ...schedule, orlop_backup_host: 'cache-1' });
    await expect.poll(lastBackup, { timeout: 120_000, interval: 1000 }).toBeDefined();
    const file = await lastBackup();
    expect(await ssh('cache-1', `stat -c "%a %U" ${file}`)).toBe('600 orlop');
    const { items } = JSON.parse(await ssh('cache-1', `orlop restore ${file} --check --json`));
    expect(items).toBeGreaterThanOrEqual(application.acknowledged.length);
  });

  it('can be turned off, which keeps the files', async () => {
    await play('site.yml');
    expect(await lastBackup()).toBeUndefined();
    expect(await ssh('cache-1', 'ls /var/backups/orlop')).toContain('Z.orlop');
  });
});

describe('remove-node.yml', () => {
  it('removes a node, and loses no key', async () => {
    await expectNoRestart(() => play('remove-node.yml', { orlop_node: 'cache-2' }), LAST);
    await expectHealthy(LAST);
    const state = await ssh('cache-2', 'systemctl show -p ActiveState -p UnitFileState orlop');
    expect(state).toBe('ActiveState=inactive\nUnitFileState=disabled');
    const rules = await ssh('cache-1', 'nft list table inet orlop; cat /etc/orlop/seeds');
    expect(rules).not.toContain(addressOf('cache-2'));
    expect(await application.lostKeys()).toEqual([]);
  });

  it('keeps later runs from starting that node again', async () => {
    expect(await failingPlay('upgrade.yml --limit cache-2')).toContain('cache-2 was removed');
    setHosts({ 'cache-1': FIRST_HOSTS['cache-1'], 'cache-3': {}, 'cache-4': {} });
  });
});

describe('restore.yml', () => {
  it('restores the backup into a cluster whose data directories were emptied', async () => {
    await onEach(LAST, 'systemctl stop orlop; find /var/lib/orlop -mindepth 1 -delete');
    await play('site.yml --tags orlop');
    expect(await application.lostKeys()).toHaveLength(application.acknowledged.length);
    await play('restore.yml', { orlop_backup_file: BACKUP });
    await expectHealthy(LAST);
    expect(await application.lostKeys()).toEqual([]);
  });
});

describe('the secrets', () => {
  const leaksIn = (text: string): string[] => SECRETS.filter((secret) => text.includes(secret));

  it('on the hosts include no API key and not the key of the CA', async () => {
    const caKey = (await viewSecret('ca.key')).split('\n').slice(1, 2);
    const files = await ssh('cache-1', 'cat /etc/orlop/* /etc/orlop-ca.pem');
    expect(files.includes(createHash('sha256').update(MONITOR_KEY).digest('hex'))).toBe(true);
    const kept = [MONITOR_KEY, ...(await shopKeys()), ...caKey];
    expect(kept.filter((secret) => files.includes(secret))).toEqual([]);
    expect(await ssh('cache-1', 'stat -c "%a %U:%G" /etc/orlop/tls.pem')).toBe('640 root:orlop');
  });

  it('are not in the output of any playbook', async () => {
    await viewSecret('nodes/cache-1.key');
    const log = readFileSync(LOG, 'utf8');
    expect(log.includes('Write the secrets')).toBe(true);
    expect(leaksIn(log)).toEqual([]);
  });

  it('are not in the journal of any host', async () => {
    for (const journal of await onEach(HOSTS, 'journalctl --all --output export')) {
      expect(journal.includes('"msg":"listening"')).toBe(true);
      expect(journal.includes('Invoked with')).toBe(true);
      expect(leaksIn(journal)).toEqual([]);
    }
  });

  it('were in the arguments of no process', () => {
    const commands = [...processes].join('\n');
    expect(commands.includes('main.js serve')).toBe(true);
    expect(leaksIn(commands)).toEqual([]);
  });

  it('are only in files that other users cannot read', async () => {
    const search = 'grep -rlFf /etc/orlop/auth-token -f /etc/orlop/cluster-keys';
    const found = `${search} -D skip /etc /home /root /run /tmp /usr/local /var/tmp /var/log`;
    const modes = await ssh('cache-1', `${found} | sort | xargs stat -c "%n %a %U:%G"`);
    expect(modes.split('\n')).toEqual([
      '/etc/orlop/auth-token 640 root:orlop',
      '/etc/orlop/cluster-keys 640 root:orlop',
      '/run/orlop/auth-token 600 orlop:orlop',
    ]);
  });
});

describe('orlop_tls_mode: plaintext', () => {
  it('serves plain text once all nodes have been stopped', async () => {
    await onEach(LAST, 'systemctl stop orlop');
    await play('upgrade.yml', PLAINTEXT);
    expect((await fetch(`http://${addressOf('cache-1')}:7700/readyz`)).status).toBe(200);
    expect(await ssh('cache-1', 'orlop cluster status')).toContain('cluster orlop');
  });
});
