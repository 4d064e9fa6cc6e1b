import { chmodSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { SUPPORTED_VERSIONS } from '../../../src/base/clusterVersion.js';
import { InputError, messageOf } from '../../../src/base/errors.js';
import { packageFile } from '../../../src/base/packageRoot.js';
import { feedBytes } from '../../../src/config/config.js';
import type { Flags } from '../../../src/config/layers.js';
import {
  type ConfigSources,
  configFromFlags,
  formatSettings,
  type LoadedConfig,
  loadConfig,
} from '../../../src/config/load.js';
import type { Machine } from '../../../src/config/machine.js';
import { computeGeometry } from '../../../src/store/geometry.js';
import { tempDir } from '../../support/tempDir.js';

const MIB = 1024 * 1024;
const machine: Machine = { cores: 8, memoryBytes: 2048 * MIB };

const directory = tempDir();

function write(name: string, text: string): string {
  const path = join(directory, name);
  writeFileSync(path, text);
  return path;
}

function originOf(loaded: LoadedConfig, name: string): string | undefined {
  return formatSettings(loaded.settings).find((setting) => setting.name === name)?.origin;
}

describe('defaults', () => {
  it("derive from the machine's resources", () => {
    const { config } = loadConfig({ machine });
    expect(config).toMatchObject({
      host: '127.0.0.1',
      port: 7700,
      threads: 7,
      memoryBytes: 512 * MIB,
      policy: 's3fifo',
      maxValueBytes: 16 * MIB,
    });
    expect('authToken' in config).toBe(false);
  });

  it('are bounded on very large and very small machines', () => {
    const large = loadConfig({ machine: { cores: 128, memoryBytes: 1024 * 1024 * MIB } }).config;
    expect(large.memoryBytes).toBe(1024 * MIB);
    const small = loadConfig({ machine: { cores: 1, memoryBytes: 128 * MIB } }).config;
    expect(small.threads).toBe(1);
    expect(small.memoryBytes).toBe(32 * MIB);
  });

  it('let connection buffers hold two maximum-size values', () => {
    const { config } = loadConfig({ machine, flags: { 'max-value': '100mb' } });
    expect(config.maxPipelinedBytes).toBe(200 * MIB);
    expect(config.maxBackpressureBytes).toBe(200 * MIB);
  });
});

describe('precedence', () => {
  it('is flags, environment, file, defaults', () => {
    const file = write('all.yaml', 'port: 1\nmemory: 8mb\npolicy: fifo\n');
    const environment = { ORLOP_PORT: '2', ORLOP_MEMORY: '16mb' };
    const loaded = loadConfig({ machine, file, environment, flags: { port: '3' } });
    expect(loaded.config).toMatchObject({ port: 3, memoryBytes: 16 * MIB, policy: 'fifo' });
    expect(originOf(loaded, 'port')).toBe('flag --port');
    expect(originOf(loaded, 'memory')).toBe('environment ORLOP_MEMORY');
    expect(originOf(loaded, 'policy')).toBe(`file ${file}`);
    expect(originOf(loaded, 'threads')).toBe('default');
  });

  it('uses the file in ORLOP_CONFIG unless another is given', () => {
    const one = write('one.yaml', 'port: 1\n');
    const two = write('two.yaml', 'port: 2\n');
    const environment = { ORLOP_CONFIG: one };
    expect(loadConfig({ machine, environment }).config.port).toBe(1);
    expect(loadConfig({ machine, environment, file: two }).config.port).toBe(2);
  });

  it('takes the default for an empty value that turns nothing off', () => {
    const file = write('empty.yaml', 'port:\n');
    expect(loadConfig({ machine, file, environment: { ORLOP_PORT: '' } }).config.port).toBe(7700);
    expect(loadConfig({ machine, file: write('blank.yaml', '# nothing\n') }).config.port).toBe(
      7700,
    );
  });
});

describe('a configuration file', () => {
  it('keeps number-like text unchanged', () => {
    const lines = ['auth-token: 00417733', 'data-dir: 0x10', 'name: 007', 'zone: 1.10'];
    const file = write('text.yaml', [...lines, 'cluster: 12345678901234567890'].join('\n'));
    const { config } = loadConfig({ machine, file });
    expect(config).toMatchObject({ authToken: '00417733', dataDir: '0x10' });
    const { name, zone, cluster } = config.cluster;
    expect([name, zone, cluster]).toEqual(['007', '1.10', '12345678901234567890']);
  });

  it('accepts quoted and unquoted numbers, sizes and durations', () => {
    const lines = ['port: 7000', 'threads: "2"', 'memory: 67108864', 'frame-timeout: 2.5s'];
    const { config } = loadConfig({ machine, file: write('numbers.yaml', lines.join('\n')) });
    const { port, threads, memoryBytes, frameTimeoutMs } = config;
    expect([port, threads, memoryBytes, frameTimeoutMs]).toEqual([7000, 2, 64 * MIB, 2500]);
  });

  it('rejects a duration without a unit, from any source', () => {
    const sources = [
      { flags: { 'drain-timeout': '10' } },
      { environment: { ORLOP_MAX_SKEW: '10' } },
      { file: write('unit.yaml', 'frame-timeout: 2500') },
    ];
    for (const source of sources) {
      expect(() => loadConfig({ machine, ...source })).toThrow(/needs a unit/);
    }
  });

  it('treats empty quotes as an empty string', () => {
    const file = write('quotes.yaml', 'auth-token: ""\n');
    expect(() => loadConfig({ machine, file })).toThrow(/^auth-token: must be 1 to 1024/);
  });
});

describe('validation errors', () => {
  const loadError = (sources: Parameters<typeof loadConfig>[0]): string => {
    try {
      loadConfig({ machine, ...sources });
    } catch (error) {
      return (error as Error).message;
    }
    return 'accepted';
  };

  it('name the setting, its origin and the valid values', () => {
    expect(loadError({ flags: { port: '99999' } })).toBe(
      'port: must be from 0 to 65535, got 99999 (flag --port)',
    );
    expect(loadError({ environment: { ORLOP_MEMORY: 'lots' } })).toMatch(
      /^memory: "lots" is not a size: .*512mb.*\(environment ORLOP_MEMORY\)$/,
    );
    expect(loadError({ flags: { policy: 'clock' } })).toBe(
      'policy: must be one of s3fifo, lru, lfu, tinylfu, fifo (flag --policy)',
    );
    expect(loadError({ file: write('list.yaml', 'port: [1, 2]\n') })).toMatch(
      /^port: must be a sing/,
    );
    expect(loadError({ flags: { threads: '1.5' } })).toMatch(/not an integer/);
    expect(loadError({ flags: { 'frame-timeout': '2 hours' } })).toMatch(/not a duration/);
  });

  it.each([
    '{port: 1, auth-token:hunter2}',
    `{cluster-key: ${'ab'.repeat(32)},${'cd'.repeat(32)}}`,
  ])('do not quote a key that may hold a secret: %s', (text) => {
    const file = write('secret.yaml', text);
    expect(loadError({ file })).toBe(`unknown key number 2 in ${file}`);
  });

  it('suggest corrections for unknown names', () => {
    expect(loadError({ file: write('typo.yaml', 'memroy: 1gb\n') })).toMatch(
      /unknown key "memroy" in .*typo.yaml \(did you mean "memory"\?\)/,
    );
    expect(loadError({ file: write('proto.yaml', '__proto__: 1\n') })).toMatch(/unknown key/);
    expect(loadError({ environment: { ORLOP_MAXVALUE: '1mb' } })).toBe(
      'unknown environment variable ORLOP_MAXVALUE (did you mean "ORLOP_MAX_VALUE"?)',
    );
  });

  it('describe a missing or malformed file', () => {
    expect(loadError({ file: join(directory, 'absent.yaml') })).toMatch(/no such file/);
    expect(loadError({ file: write('list-only.yaml', '- a\n- b\n') })).toMatch(/"name: value"/);
    expect(loadError({ file: write('broken.yaml', 'port: "1\n') })).toMatch(/not valid YAML/);
  });

  it('reject a non-loopback host without an auth token', () => {
    expect(loadError({ flags: { host: '0.0.0.0' } })).toMatch(
      /refusing to listen on 0\.0\.0\.0 without an auth token.*ORLOP_AUTH_TOKEN.*127\.0\.0\.1/,
    );
    const token = { host: '0.0.0.0', 'auth-token': 'open-sesame', 'allow-plaintext': true };
    expect(loadConfig({ machine, flags: token }).config.authToken).toBe('open-sesame');
  });

  it.each([
    ['0', '1kb', '127.0.0.1'],
    ['1', '16mb', '127.0.0.1'],
    ['8', '16mb', '127.0.0.1'],
    ['2', '200mb', '127.0.0.1'],
    // Without a cluster key these nodes cannot have peers, so their feeds need no room for values.
    ['2', '512mb', '0.0.0.0'],
    ['63', '16mb', '0.0.0.0'],
  ])('name the arena capacity for %s threads and values of %s on %s', (threads, maxValue, host) => {
    const access = { host, 'auth-token': 'open-sesame', 'allow-plaintext': true };
    const flags = { ...access, threads, 'max-value': maxValue, arenas: '1' };
    const message = loadError({ flags: { ...flags, memory: '8gb' } });
    const max = /each holds at most (\S+)\. Set arenas to \d+ or more/.exec(message)?.[1] ?? '';
    const { config } = loadConfig({ machine, flags: { ...flags, memory: max } });
    expect(config.memoryBytes).toBeGreaterThan(512 * MIB);
    const rings = feedBytes(config.maxValueBytes, !config.cluster.gossipEnabled);
    const lanes = { lanes: config.threads + 1, feedBytes: rings };
    expect(computeGeometry({ ...config, ...lanes }).pages).toBeLessThan(65_536);
  });

  it('allow large memory to be divided into arenas, within limits', () => {
    const { config } = loadConfig({ machine, flags: { memory: '12gb' } });
    expect([config.memoryBytes, config.arenas]).toEqual([12 * 1024 * MIB, 0]);
    const flags = { memory: '12gb', arenas: '5' };
    expect(loadConfig({ machine, flags }).config.arenas).toBe(5);
    expect(loadError({ flags: { memory: '512gb', threads: '63', 'max-value': '10mb' } })).toMatch(
      /exceeds the maximum of \d+mb for 63 threads/,
    );
    expect(loadError({ flags: { threads: '63', 'max-value': '100mb' } })).toMatch(
      /^63 threads and values up to 100mb leave no memory/,
    );
    expect(loadError({ flags: { arenas: '257' } })).toMatch(/from 0 to 256/);
  });

  it('require connection limits to fit the largest frame', () => {
    const message = loadError({ flags: { 'max-pipelined': '2mb' } });
    expect(message).toMatch(/smaller than the largest frame.*to 17mb or more/);
    expect(loadError({ flags: { 'max-pipelined': '17mb' } })).toBe('accepted');
    expect(loadError({ flags: { 'max-backpressure': '2mb' } })).toMatch(
      /smaller than the largest frame/,
    );
  });
});

describe('tokens', () => {
  it('are read from a file and never printed', () => {
    const path = write('token', '  swordfish\n');
    const loaded = loadConfig({ machine, environment: { ORLOP_AUTH_TOKEN_FILE: path } });
    expect(loaded.config.authToken).toBe('swordfish');
    const printed = JSON.stringify(formatSettings(loaded.settings));
    expect(printed).not.toContain('swordfish');
    expect(printed).toContain('********');
  });

  it('override a token file from a lower-precedence layer', () => {
    const path = write('weak', 'weak');
    const environment = { ORLOP_AUTH_TOKEN_FILE: path };
    const loaded = loadConfig({ machine, environment, flags: { 'auth-token': 'strong' } });
    expect(loaded.config.authToken).toBe('strong');
  });

  it('are rejected if duplicated or invalid, without being echoed', () => {
    const both = { ORLOP_AUTH_TOKEN: 'a', ORLOP_AUTH_TOKEN_FILE: write('b', 'b') };
    expect(() => loadConfig({ machine, environment: both })).toThrow(/not both/);
    const empty = { 'auth-token-file': write('none', '\n') };
    expect(() => loadConfig({ machine, flags: empty })).toThrow(/visible ASCII/);
    const spaced = { 'auth-token': 'open sesame' };
    expect(() => loadConfig({ machine, flags: spaced })).toThrow(/^(?!.*open sesame)/);
  });
});

describe('the variables of Kubernetes services and Docker links', () => {
  const ip = '10.0.0.7';

  it.each(['ORLOP', 'ORLOP_CLIENT', 'ORLOP_0', 'ORLOP_GOSSIP', 'ORLOP_PORT', 'ORLOP_SERVICE'])(
    'are ignored for the name %s',
    (name) => {
      const variables = {
        SERVICE_HOST: ip,
        SERVICE_PORT: '7700',
        SERVICE_PORT_UDP_GOSSIP: '7701',
        PORT: `udp://${ip}:7701`,
        PORT_7700_TCP: `tcp://${ip}:7700`,
        PORT_7700_TCP_ADDR: ip,
        PORT_7700_TCP_PORT: '7700',
        PORT_7701_UDP_PROTO: 'udp',
        PORT_7700_TCP_START: `tcp://${ip}:7700`,
        PORT_7700_TCP_PORT_END: '7710',
        NAME: '/web/orlop',
        ENV_ORLOP_MEMORY: '1gb',
      };
      const environment = Object.fromEntries(
        Object.entries(variables).map(([suffix, value]) => [`${name}_${suffix}`, value]),
      );
      expect(loadConfig({ machine, environment })).toEqual(loadConfig({ machine }));
    },
  );

  it.each(['ORLOP_GOSIP_PORT', 'ORLOP_CLUSTER_NAME', 'ORLOP_SERVICE_MEMORY', 'ORLOP_PORT_7700'])(
    'do not hide the misspelling %s',
    (name) => {
      const environment = { [name]: '7701' };
      expect(() => loadConfig({ machine, environment })).toThrow(`environment variable ${name}`);
    },
  );

  it('do not configure the node by accident', () => {
    const environment = {
      ORLOP_PORT: 'tcp://10.0.0.7:7700',
      ORLOP_PORT_7700_TCP_ADDR: '10.0.0.7',
      ORLOP_SERVICE_HOST: '10.0.0.7',
      ORLOP_SERVICE_PORT_CACHE: '7700',
    };
    expect(loadConfig({ machine, environment }).config.port).toBe(7700);
  });
});

describe('the example configurations', () => {
  it.each(['dev.yaml', 'prod.yaml'])('%s is valid', (name) => {
    const { config } = loadConfig({ machine, file: packageFile('examples', 'config', name) });
    expect(config.host).toBe('127.0.0.1');
  });
});

describe('configFromFlags', () => {
  it('fills in the defaults of this machine', () => {
    expect(configFromFlags({ port: '0' })).toMatchObject({ port: 0, policy: 's3fifo' });
  });

  it('takes numbers, in bytes and milliseconds, and camelCase names', () => {
    const config = configFromFlags({
      port: 0,
      maxValue: 4096,
      drainTimeout: 250,
      logLevel: 'warn',
    });
    expect(config).toMatchObject({ port: 0, maxValueBytes: 4096, drainMs: 250, logLevel: 'warn' });
  });

  it.each([
    [{ dataDri: '/tmp/x' }, /unknown setting "dataDri".*dataDir/],
    [{ maxValue: 4096, 'max-value': '1mb' }, /set max-value or maxValue, not both/],
    [{ port: 1.5 }, /"1.5" is not an integer/],
    [{ port: 70_000 }, /must be from 0 to 65535/],
    [{ memory: Number.NaN }, /memory: "NaN" is not a size/],
    [{ drainTimeout: -1 }, /"-1" is not a duration/],
    [{ dataDir: 7 }, /must be a path/],
  ])('rejects %o', (flags, message) => {
    expect(() => configFromFlags(flags as Flags)).toThrow(message);
  });
});

describe('cluster settings', () => {
  const key = Buffer.alloc(32, 7).toString('base64');
  const configured = (flags: Flags) => loadConfig({ machine, flags }).config.cluster;

  it('default to a standalone node on loopback', () => {
    expect(configured({})).toEqual({
      gossipEnabled: true,
      expectsPeers: false,
      cluster: 'orlop',
      consistency: 'one',
      join: [],
      zone: '',
      weight: 1,
      replicas: 3,
      strategy: 'multi-master',
      routing: 'master',
      partitioner: 'hash',
      replaceAfterMs: 600_000,
      failureTimeoutMs: 2_000,
      onLostMajority: 'refuse',
      maxSkewMs: 500,
      rebalancePercent: 10,
      migrationBytesPerSecond: 33_554_432,
      splitBytes: 67_108_864,
      splitRequestsPerSecond: 1_000,
      strongShards: 8,
      initialVersion: SUPPORTED_VERSIONS.highest,
    });
  });

  it('parse the unsharded databases, which need slots', () => {
    const flags = { 'unsharded-databases': '15, 0,2' };
    expect(configured(flags).unsharded).toBe(0x8005);
    expect(configured({}).unsharded).toBeUndefined();
    expect(() => configured({ ...flags, partitioner: 'range' })).toThrow(/requires slots/);
    for (const [yaml, mask] of [
      ['0', 1],
      ['[0, 2]', 5],
      ['0,2', 5],
      ['None', 0],
      ['all', 0xffff],
    ] as const) {
      const file = write('unsharded.yaml', `unsharded-databases: ${yaml}`);
      expect(loadConfig({ machine, file }).config.cluster.unsharded).toBe(mask);
    }
  });

  it('parse the seed list', () => {
    const { join } = configured({ join: 'a:7701, 10.0.0.2:7711,[::1]:7721' });
    expect(join).toEqual(['a:7701', '10.0.0.2:7711', '[::1]:7721']);
  });

  it.each([
    ['unsharded-databases', '16'],
    ['unsharded-databases', '0,'],
    ['unsharded-databases', 'all,2'],
    ['unsharded-databases', ''],
    ['join', 'a'],
    ['join', 'a:7701 b:7701'],
    ['name', 'a b'],
    ['name', '-a'],
    ['cluster', ''],
    ['advertise', 'node 1'],
    ['advertise', '0.0.0.0'],
    ['advertise', '[::]:7700'],
    ['advertise', 'node-1:0'],
    ['advertise', 'node-1:65536'],
    ['advertise-client', 'ws://node-1'],
    ['advertise-gossip-port', '0'],
    ['advertise', '127.0.0.300'],
    ['advertise', '1:2'],
    ['weight', '1001'],
    ['zone', 'a b'],
    ['replicas', '8'],
    ['strategy', 'best'],
    ['partitioner', 'crush'],
    ['replace-after', '999ms'],
    ['failure-timeout', '1s'],
    ['on-lost-majority', 'wait'],
    ['max-skew', '2h'],
    ['gossip-port', '65536'],
    ['cluster-key', 'secret'],
  ])('reject %s %s', (name, value) => {
    expect(() => configured({ [name]: value })).toThrow(new RegExp(`^${name}: `));
  });

  it.each([
    [{ advertise: 'Node-1.example' }, { advertise: { host: 'node-1.example' } }],
    [{ advertise: 'FD00:0::1' }, { advertise: { host: 'fd00::1' } }],
    [{ advertise: '[::ffff:10.0.0.1]' }, { advertise: { host: '10.0.0.1' } }],
    [{ advertise: 'a:9000' }, { advertise: { host: 'a', port: 9000 }, advertiseGossipPort: 9001 }],
    [{ advertise: 'a:9000', advertiseGossipPort: 80 }, { advertiseGossipPort: 80 }],
    [{ advertiseClient: '[fd00::1]:443' }, { advertiseClient: { host: 'fd00::1', port: 443 } }],
  ])('parse %o', (flags, expected) => {
    expect(configured({ ...flags, authToken: 'x', clusterKey: key })).toMatchObject(expected);
  });

  it('require the secrets when only an advertised address is exposed', () => {
    expect(() => configured({ advertise: 'a', authToken: 'x' })).toThrow(/without a cluster key/);
    expect(() => configured({ advertise: 'a', clusterKey: key })).toThrow(/without an auth token/);
    expect(() => configured({ advertiseClient: 'a' })).toThrow(/without an auth token/);
  });

  it('never echo an invalid key', () => {
    expect(() => configured({ 'cluster-key': 'my secret words' })).toThrow(/^(?!.*secret)/);
  });

  it('require a cluster key when gossip is exposed', () => {
    const open = { host: '0.0.0.0', 'auth-token': 'x', 'allow-plaintext': 'true' };
    for (const [name, value] of [
      ['join', 'a:1'],
      ['join-file', '/x'],
      ['gossip-port', '1'],
      ['advertise', '10.0.0.1'],
    ] as const) {
      const loadError = new RegExp(
        `refusing to gossip on 0.0.0.0 without a cluster key.*omit ${name}`,
      );
      expect(() => configured({ ...open, [name]: value })).toThrow(loadError);
    }
    expect(() => configured({ advertise: '10.0.0.1' })).toThrow(/refusing to gossip on 10.0.0.1/);
    expect(configured({ ...open, join: 'a:1', 'cluster-key': key }).gossipEnabled).toBe(true);
  });

  it('disable gossip on an exposed node without a key', () => {
    const open = { host: '0.0.0.0', 'auth-token': 'x', 'allow-plaintext': 'true' };
    const { gossipEnabled, keys } = configured(open);
    expect([gossipEnabled, keys]).toEqual([false, undefined]);
  });

  it('derive a per-cluster key from the token if none is given', () => {
    const keyOf = (flags: Flags) => Buffer.from(configured(flags).keys?.[0] ?? []).toString('hex');
    const derived = keyOf({ 'auth-token': 'x' });
    expect(derived).toHaveLength(64);
    expect(keyOf({ 'auth-token-file': write('token', 'x\n') })).toBe(derived);
    expect(keyOf({ 'auth-token': 'y' })).not.toBe(derived);
    expect(keyOf({ 'auth-token': 'x', cluster: 'other' })).not.toBe(derived);
    expect(keyOf({ 'auth-token': 'x', 'cluster-key': key })).toBe('07'.repeat(32));
    expect(configured({}).keys).toBeUndefined();
  });

  it('read keys from a file, in order', () => {
    const hex = Buffer.alloc(32, 9).toString('hex');
    const file = write('keys', `${hex}\n# the one before\n${key}\n`);
    expect(() => configured({ 'cluster-key-file': file })).toThrow(/has insecure permissions/);
    chmodSync(file, 0o600);
    const { keys, keyFile } = configured({ 'cluster-key-file': file });
    expect(keys?.map((bytes) => bytes[0])).toEqual([9, 7]);
    expect(keyFile).toBe(file);
    const both = { 'cluster-key-file': file, 'cluster-key': key };
    expect(() => configured(both)).toThrow('set cluster-key or cluster-key-file, not both');
  });

  it('ignore the key file if a higher-precedence layer gives a key', () => {
    const path = write('overruled', Buffer.alloc(32, 9).toString('hex'));
    chmodSync(path, 0o600);
    const file = write('overruled.yaml', `cluster-key-file: ${path}\n`);
    const loaded = loadConfig({ machine, file, environment: { ORLOP_CLUSTER_KEY: key } });
    expect(loaded.config.cluster.keys?.map((bytes) => bytes[0])).toEqual([7]);
    expect(loaded.config.cluster).not.toHaveProperty('keyFile');
    expect(formatSettings(loaded.settings)).toContainEqual({
      name: 'cluster-key-file',
      value: '',
      origin: 'environment ORLOP_CLUSTER_KEY',
    });
  });

  it('leave gRPC and Thrift off by default, and give each protocol its own port', () => {
    const load = (flags: Record<string, string>) => loadConfig({ flags }).config.protocolPorts;
    expect(load({})).toBeUndefined();
    expect(load({ port: '0', 'grpc-port': '0' })).toEqual({ grpc: 0 });
    expect(() => load({ 'thrift-port': '7700' })).toThrow('port and thrift-port are both 7700');
    expect(() => load({ 'grpc-port': '9', 'thrift-port': '9' })).toThrow(
      'grpc-port and thrift-port',
    );
  });

  it('require a valid gossip port', () => {
    expect(() => configured({ port: '65535' })).toThrow(/set gossip-port/);
    expect(configured({ port: '65535', 'gossip-port': '7701' }).gossipPort).toBe(7701);
  });
});

describe('a configuration with several problems', () => {
  function problemsOf(sources: ConfigSources): string[] {
    try {
      loadConfig({ machine, ...sources });
      return [];
    } catch (error) {
      expect(error).toBeInstanceOf(InputError);
      return messageOf(error).split('\n  - ');
    }
  }
  const containing = (...texts: string[]) => texts.map((text) => expect.stringContaining(text));

  it('has all of them in one error, from every layer', () => {
    const file = write('many.yaml', 'memroy: 1gb\nprot: 1\nfsync: always\npolicy: best\n');
    const environment = { ORLOP_ZOEN: 'a', ORLOP_THREADS: 'many' };
    const flags = { host: '0.0.0.0', join: '10.0.0.1:7701', quota: '99=1mb,1=1mb:keep' };
    const [title, ...problems] = problemsOf({ file, environment, flags });
    const expected = containing(
      ...['"memroy"', '"prot"', 'ORLOP_ZOEN', 'policy: ', 'threads: ', 'Set data-dir'],
      ...['without an auth token', 'without TLS', 'without a cluster key', '"99=1mb"', ':keep"'],
    );
    expect(problems).toEqual(expect.arrayContaining(expected));
    expect(title).toBe(`${expected.length} problems:`);
  });

  it('has a malformed quota beside an invalid memory', () => {
    const flags = { memory: 'much', quota: '99=1mb' };
    expect(problemsOf({ flags })).toEqual(containing('2 problems', 'memory: ', '"99=1mb"'));
  });

  it('has none that only follows from an invalid setting', () => {
    const secrets = { authToken: 'two words', clusterKeyFile: '/nonexistent' };
    const flags = { ...secrets, host: '0.0.0.0', allowPlaintext: true, join: '10.0.0.1:7701' };
    expect(problemsOf({ flags })).toEqual(containing('2 problems', 'auth-token: ', '/nonexistent'));
  });

  it('has none that only follows from an unreadable file', () => {
    const sources = { file: '/nonexistent', flags: { host: '0.0.0.0', port: 'x' } };
    expect(problemsOf(sources)).toEqual(containing('2 problems', '/nonexistent', 'port: '));
  });
});
