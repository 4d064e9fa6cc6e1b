/**
 * The admin RPC, whose JSON is the fields of objects as they are. So its reader and writer are the
 * type checker: a field that is renamed or changes its type fails there first, and then here.
 */
import { deflateRawSync, inflateRawSync } from 'node:zlib';
import type { PeerMethods, StatusMethods } from '../../../../src/admin/peerMethods.js';
import { ignore } from '../../../../src/base/ignore.js';
import {
  encodeLoads,
  type NodeLoads,
  parseLoads,
} from '../../../../src/cluster/rebalance/rangeLoad.js';
import { AdminRpc, type ClusterMethods } from '../../../../src/cluster/transport/adminRpc.js';
import type { RpcHandler } from '../../../../src/cluster/transport/rpc.js';
import { packFamilies, unpackFamilies } from '../../../../src/metrics/aggregation.js';
import { START_MS } from '../../persistence/support/files.js';
import { BOOT_A, bytesOf, CLUSTER, KEY } from './fixtures.js';
import { type Format, mapValues, type Sample, sample } from './golden.js';

type Methods = ClusterMethods & StatusMethods & PeerMethods;
type AnyMethods = Record<string, { args: unknown; result: unknown }>;

/** A new field is no change of the format. */
type Some<T> = T extends object ? { readonly [K in keyof T]?: Some<T[K]> } : T;

const LOADS: NodeLoads = {
  version: 7,
  ranges: [
    { id: 4, bytes: 1000, requestsPerSecond: 2.5, sizeSplitPoint: KEY, loadSplitPoint: undefined },
  ],
};

const SCRIPTS = { flushTime: START_MS, loaded: [{ user: 'ann', sha: 'ab', time: START_MS + 0.5 }] };

const CALLS: { readonly [Name in keyof Methods]: Required<Some<Methods[Name]>> } = {
  join: {
    args: {
      hosts: ['10.0.0.1:7701'],
      cluster: CLUSTER,
      clusterVersion: 2,
      discardStrongKeys: false,
    },
    result: { refusal: '' },
  },
  isEmpty: { args: { cluster: 'c1c2c3c4c5c6c7c8', version: 7, databases: 4 }, result: true },
  leave: { args: null, result: { refusal: 'why' } },
  ranges: { args: null, result: encodeLoads(LOADS) },
  uptime: { args: BOOT_A, result: 5000 },
  stats: {
    args: null,
    result: {
      keys: 1,
      memoryBytes: 2,
      memoryLimitBytes: 3,
      uptimeMs: 4,
      requestsPerSecond: 5,
      cpuPercent: 6,
      lags: [{ id: 'b', ageMs: 7 }],
      clockIssue: 'clock',
      diskIssue: 'disk',
      threadIssue: 'thread',
      cluster: CLUSTER,
      topologyVersion: 7,
      recovering: false,
      mayForgetCluster: false,
      sharedSettings: { consistency: 'quorum' },
      unsavedSettings: ['policy'],
      instanceId: BOOT_A,
      shards: [{ isLeader: true }],
      remotes: [{ name: 'west', members: 3, connected: 2, lagRecords: 8, lagMs: 9 }],
    },
  },
  curve: {
    args: null,
    result: {
      state: 'ready',
      summary: 'text',
      memory_bytes: 1,
      window_ms: 2,
      reads_per_second: 3,
      sampled_reads: 4,
      points: [{ memory_factor: 2, memory_bytes: 5, hit_ratio: 0.5 }],
    },
  },
  metrics: { args: null, result: 'packed' },
  report: {
    args: { topic: 'hotkeys', sinceMs: START_MS },
    result: { keys: [{ samples: 1, perSecond: 2, writesPerSecond: 3 }] },
  },
  changeSettings: {
    args: { change: { policy: 'lru' }, origin: { user: 'admin', address: '10.0.0.9' } },
    result: { refusal: '' },
  },
  unsavedSettings: { args: null, result: { policy: 'lru' } },
  liveRequests: {
    args: { id: 'v', readable: ['k'], prefix: 'k', client: 'shop', database: 3 },
    result: {
      started: false,
      matched: 2,
      requests: [
        {
          time_ms: 1,
          protocol: 'resp',
          client: 'shop',
          command: 'get',
          database: 3,
          key: 'k',
          arguments: ['k'],
        },
      ],
    },
  },
  keyPage: {
    args: {
      version: 7,
      skipped: ['c'],
      node: 'a',
      run: BOOT_A,
      position: '0',
      database: 3,
      prefix: 'k',
      match: 'k*',
      exclude: 'kk',
      types: [0],
      readable: ['k'],
      maxWork: 100,
      limit: 10,
      hasDetails: false,
      isCount: false,
      separator: ':',
    },
    result: { keys: ['a2V5'], count: 1, run: BOOT_A, position: '99', progress: 0.5 },
  },
  scanSource: { args: null, result: { id: 'a', run: BOOT_A, arenas: 2 } },
  scriptsChanged: { args: { from: 'a', ...SCRIPTS }, result: true },
  scriptList: { args: { from: 'a', at: 100, isMutual: true }, result: SCRIPTS },
  scriptPart: { args: { sha: 'ab', at: 0 }, result: 'return 1' },
};

/** The bytes are the request, a line feed and the response. */
function callSample({ args, result }: AnyMethods[string], name: string): Sample {
  const serve = (request: Uint8Array) => {
    let handler: RpcHandler = ignore;
    const found = { args: undefined as unknown, response: bytesOf('') as Uint8Array };
    const serveTopic = (_: number, given: RpcHandler): void => {
      handler = given;
    };
    new AdminRpc<AnyMethods>({ request: ignore, serve: serveTopic }).serve(name, (received) => {
      found.args = received;
      return result;
    });
    handler('b', request, (response) => Object.assign(found, { response }));
    return found;
  };
  return {
    write() {
      const parts: Uint8Array[] = [];
      const request = (_to: string, _topic: number, body: Uint8Array): void =>
        void parts.push(body, bytesOf('\n'), serve(body).response);
      void new AdminRpc<AnyMethods>({ request, serve: ignore }).call('a', name, args);
      return Buffer.concat(parts);
    },
    read(bytes) {
      const [request = '', response = ''] = Buffer.from(bytes).toString().split('\n');
      return { args: serve(bytesOf(request)).args, result: JSON.parse(response) };
    },
    meaning: { args, result },
  };
}

export const ADMIN_FORMATS: readonly Format[] = [
  {
    name: 'admin-rpc',
    samples: {
      ...mapValues<AnyMethods[string], Sample>(CALLS, callSample),
      'the result of ranges': sample(
        (loads: NodeLoads) => bytesOf(JSON.stringify(encodeLoads(loads))),
        (bytes) => parseLoads(JSON.parse(Buffer.from(bytes).toString())),
        LOADS,
      ),
      // Stored uncompressed, because the output of deflate depends on the version of zlib.
      'the result of metrics': sample(
        (families: Parameters<typeof packFamilies>[0]) =>
          inflateRawSync(Buffer.from(packFamilies(families), 'base64')),
        (bytes) => unpackFamilies(deflateRawSync(bytes).toString('base64')),
        [
          {
            name: 'a',
            help: 'b',
            type: 'histogram',
            samples: [{ value: 1, labels: { le: 2 }, metricName: 'a_bucket' }],
          },
        ],
      ),
    },
  },
];
