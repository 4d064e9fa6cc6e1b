/** The topology, and the binary bodies of the RPC between nodes. */

import { type Codec, decode, decodeIfValid, encode } from '../../../../src/base/fieldCodec.js';
import {
  claimCodec,
  decodeBatch,
  encodeBatch,
  restorationCodec,
} from '../../../../src/cluster/durable/messages.js';
import { createEntry } from '../../../../src/cluster/durable/partitionLogs.js';
import { handoverStatusCodec } from '../../../../src/cluster/masters/masterHandover.js';
import {
  leaseRequestCodec,
  leaseResponseCodec,
} from '../../../../src/cluster/masters/masterLease.js';
import { linkReportCodec } from '../../../../src/cluster/membership/linkMonitor.js';
import { decodeStatus, encodeStatus } from '../../../../src/cluster/metadata/bootstrapStatus.js';
import {
  announcementCodec,
  encodeAnnouncement,
} from '../../../../src/cluster/metadata/controller.js';
import * as metadata from '../../../../src/cluster/metadata/message.js';
import { decodeReport, encodeReport } from '../../../../src/cluster/rebalance/rebalancer.js';
import { GROUPS } from '../../../../src/cluster/repair/hashTree.js';
import * as repair from '../../../../src/cluster/repair/repairMessage.js';
import { decodeU64, encodeU64 } from '../../../../src/cluster/replication/replicaRequests.js';
import { expiryReportCodec } from '../../../../src/services/pubsub/expiryOwnership.js';
import {
  decodeTopology,
  encodeTopology,
  topologyDigest,
} from '../../../../src/topology/topologyCodec.js';
import {
  BOOT_A,
  BOOT_B,
  bytesOf,
  CLUSTER,
  KEY,
  MEMBER_A,
  MEMBER_B,
  TOPOLOGY,
  VERSION,
} from './fixtures.js';
import { type Format, sample, samples } from './golden.js';

const decodeMetadata = (bytes: Uint8Array) => decode(metadata.messageCodec, bytes);

const WITH_VERSIONS = { ...MEMBER_B, versions: { lowest: 1, highest: 2 } };
const FIRST_RANGE = { id: 0, from: bytesOf('') };

const instance = { group: CLUSTER, version: 8 };
const ballot = { round: 3, id: 'a', instanceId: BOOT_A };
const otherBallot = { round: 2, id: 'b', instanceId: BOOT_B };
const value = encodeTopology({ ...TOPOLOGY, version: 8 });

const STATUS = { id: 'a', bootId: BOOT_A, rank: 5, view: BOOT_B, settings: '--replicas 3' };
const PROGRESS = {
  bootId: BOOT_A,
  cluster: CLUSTER,
  version: 7,
  total: 90,
  done: 40,
  stuck: 2,
  bytes: 2 ** 33,
  items: 1234,
};

const POSITION = { term: 7, author: 3, databases: 4, condition: 2 };
export const SCAN_DOUBT = {
  witness: 'b',
  run: CLUSTER,
  topologyVersion: 7,
  untilMs: 1_700_000_000_000,
  prefixes: [0x1234_5665],
  unsharded: 4,
  ranges: [Uint8Array.of(), Uint8Array.of(109)],
  mask: Uint8Array.of(2),
};
const TREE = {
  cluster: CLUSTER,
  topologyVersion: 7,
  cutoffMs: 1_700_000_000_000,
  isPeriodic: true,
};

const encodeRepairRequest = (it: repair.RepairRequest) => encode(repair.requestCodec, it);
const decodeRepairRequest = (bytes: Uint8Array) => decodeIfValid(repair.requestCodec, bytes);

function repairResponse<Kind extends repair.RepairKind>(
  kind: Kind,
  value: repair.RepairResponse<Kind>,
) {
  return sample(
    (it: typeof value) => encode(repair.responseCodec(kind), it),
    (bytes) => decodeIfValid(repair.responseCodec(kind), bytes),
    value,
  );
}

function codecSample<T>(codec: Codec<T>, value: T) {
  return sample(
    (it: T) => encode(codec, it),
    (bytes) => decode(codec, bytes),
    value,
  );
}

export const CLUSTER_FORMATS: readonly Format[] = [
  {
    name: 'topology',
    samples: {
      ...samples(encodeTopology, decodeTopology, {
        'one member': TOPOLOGY,
        'lost copies and shards': {
          ...TOPOLOGY,
          strategy: 'primary-replica',
          lostCopies: 1,
          shards: [BOOT_A, BOOT_B].map((founder, n) => ({ generation: 1000 + n, founder })),
        },
        'a raised cluster version': {
          ...TOPOLOGY,
          clusterVersion: 2,
          target: { ...TOPOLOGY.target, members: [WITH_VERSIONS] },
        },
        'unsharded databases': { ...TOPOLOGY, target: { ...TOPOLOGY.target, unsharded: 0x8005 } },
        'a database that becomes unsharded': {
          ...TOPOLOGY,
          target: { ...TOPOLOGY.target, unsharded: 1, resharding: 4 },
        },
        'a casting vote and a longer lease': {
          ...TOPOLOGY,
          clusterVersion: 4,
          target: { ...TOPOLOGY.target, members: [MEMBER_A, MEMBER_B] },
          castingVote: MEMBER_B.id,
          lease: { ms: 5_000, longestMs: 10_000 },
        },
        'databases that follow remote clusters': {
          ...TOPOLOGY,
          clusterVersion: 4,
          followed: [
            { name: 'eu', databases: 4 },
            { name: 'asia', databases: 0x8001 },
          ],
        },
        'a migration of ranges': {
          ...TOPOLOGY,
          strategy: 'chain',
          partitioner: 'range',
          target: {
            members: [MEMBER_A, MEMBER_B],
            replicas: 2,
            ranges: [FIRST_RANGE, { id: 4, from: KEY }],
          },
          previous: { members: [MEMBER_A], replicas: 1, ranges: [FIRST_RANGE] },
        },
      }),
      'its announcement by gossip': {
        write: () => encodeAnnouncement(TOPOLOGY),
        read: (bytes) => decode(announcementCodec, bytes),
        meaning: { cluster: CLUSTER, digest: topologyDigest(TOPOLOGY) },
      },
    },
  },
  {
    name: 'metadata-messages',
    kinds: metadata.KINDS,
    samples: samples(metadata.encodeMessage, decodeMetadata, {
      prepare: { kind: 'prepare', instance, ballot },
      accept: { kind: 'accept', instance, ballot, value },
      promised: { kind: 'promised', instance, member: MEMBER_B, ballot, accepted: undefined },
      'promised: with an accepted value': {
        kind: 'promised',
        instance,
        member: MEMBER_A,
        ballot,
        accepted: { ballot: otherBallot, value },
      },
      accepted: { kind: 'accepted', instance, ballot },
      refused: { kind: 'refused', instance, ballot: otherBallot, promised: ballot },
      'join: with versions': {
        kind: 'join',
        member: WITH_VERSIONS,
        cluster: CLUSTER,
        dissolved: false,
      },
      learned: { kind: 'learned', topology: TOPOLOGY },
      fetch: { kind: 'fetch', cluster: CLUSTER, version: 7 },
      join: { kind: 'join', member: MEMBER_B, cluster: CLUSTER, dissolved: true },
    }),
  },
  {
    name: 'bootstrap-status',
    samples: samples(encodeStatus, decodeStatus, {
      'a member': { ...STATUS, cluster: CLUSTER, hasSeeds: false, listsAllMembers: true },
      'a new node': { ...STATUS, cluster: undefined, hasSeeds: true, listsAllMembers: false },
    }),
  },
  {
    name: 'rebalance-messages',
    samples: {
      ...samples(encodeReport, decodeReport, {
        'a complete migration': { ...PROGRESS, complete: true, recovering: false },
        'a recovering node': { ...PROGRESS, complete: false, recovering: true },
      }),
      'hand-over status': codecSample(handoverStatusCodec, {
        cluster: CLUSTER,
        version: 7,
        instanceId: BOOT_A,
        timeMs: 1_800_000_000_000,
        flags: 6,
        state: 4,
      }),
      'expiry report': codecSample(expiryReportCodec, {
        sinceMs: 1_800_000_000_000,
        untilMs: Number.MAX_SAFE_INTEGER,
      }),
      'lease request': codecSample(leaseRequestCodec, {
        cluster: CLUSTER,
        version: 7,
        timeMs: 1_800_000_000_000,
        lengthMs: undefined,
      }),
      'lease request with a length': codecSample(leaseRequestCodec, {
        cluster: CLUSTER,
        version: 7,
        timeMs: 1_800_000_000_000,
        lengthMs: 5_000,
      }),
      'link report': codecSample(linkReportCodec, {
        cluster: CLUSTER,
        unreachable: ['b', 'c'],
        isBusy: true,
      }),
      'lease response': codecSample(leaseResponseCodec, 'bypassed'),
    },
  },
  {
    name: 'durable-messages',
    samples: {
      claim: codecSample(claimCodec, { cluster: CLUSTER, version: 7, partitions: [0, 16_383] }),
      restoration: codecSample(restorationCodec, { cluster: CLUSTER, version: 7, runId: BOOT_A }),
      batch: sample(encodeBatch, decodeBatch, {
        preamble: Uint8Array.of(1, 2),
        entries: [
          createEntry(5, { ...POSITION, index: 8 }, { ...POSITION, index: 9, author: 4 }, [
            Uint8Array.of(6),
          ]),
        ],
      }),
    },
  },
  {
    name: 'repair-requests',
    kinds: repair.KINDS,
    samples: samples(encodeRepairRequest, decodeRepairRequest, {
      status: { kind: 'status', cluster: CLUSTER, topologyVersion: 7, run: CLUSTER },
      groups: { kind: 'groups', ...TREE, mask: Uint8Array.of(5) },
      leaves: { kind: 'leaves', ...TREE, groups: [1, 127] },
      repair: { kind: 'repair' },
      deletionHorizon: { kind: 'deletionHorizon' },
      clearVersion: { kind: 'clearVersion' },
      losses: { kind: 'losses', sinceMs: TREE.cutoffMs },
      keyCount: { kind: 'keyCount', cluster: CLUSTER, topologyVersion: 7 },
      watermarks: { kind: 'watermarks' },
      doubt: { kind: 'doubt', scan: SCAN_DOUBT, isUrgent: true, wroteUntilMs: TREE.cutoffMs },
    }),
  },
  {
    name: 'repair-responses',
    kinds: repair.OUTCOMES,
    samples: {
      rejected: repairResponse('status', 'rejected'),
      pending: repairResponse('groups', 'pending'),
      ok: repairResponse('repair', {}),
      'ok: status': repairResponse('status', {
        run: CLUSTER,
        checkpoint: 5,
        knownCheckpoint: 4,
        changeCount: 3,
        isRecovering: true,
      }),
      'ok: groups': repairResponse('groups', {
        checkpoint: 5,
        sums: new Int32Array(2 * GROUPS).fill(-2, 0, 1),
      }),
      'ok: deletionHorizon': repairResponse('deletionHorizon', TREE.cutoffMs),
      'ok: clearVersion': repairResponse('clearVersion', [0n, VERSION]),
      'ok: losses': repairResponse('losses', {
        evictedFromMs: TREE.cutoffMs,
        lostUntilMs: 9,
        lostFor: ['b'],
        hasHints: true,
      }),
      'ok: watermarks': repairResponse('watermarks', [VERSION, 0n]),
      'ok: doubt': repairResponse('doubt', true),
      'a body of one number': sample(encodeU64, decodeU64, VERSION),
    },
  },
];
