/** The files of a data directory and backups. The Raft log is in `strongFormats.ts`. */

import { ignore } from '../../../../src/base/ignore.js';
import { type SavedStamps, stampFile } from '../../../../src/cluster/durable/stampFile.js';
import {
  decodeHardState,
  encodeHardState,
  type HardState,
} from '../../../../src/cluster/metadata/hardState.js';
import { stateFile } from '../../../../src/cluster/metadata/stateFile.js';
import { type Gap, Gaps } from '../../../../src/cluster/remote/gaps.js';
import { RemoteContacts } from '../../../../src/cluster/remote/remoteContacts.js';
import { checkpointFile } from '../../../../src/cluster/repair/checkpointFile.js';
import { clearBaselineFile } from '../../../../src/cluster/repair/clearBaselineFile.js';
import { doubtFile } from '../../../../src/cluster/repair/doubt.js';
import { lastContactFile } from '../../../../src/cluster/repair/rejoin/lastContactFile.js';
import { shutdownMarkerFile } from '../../../../src/cluster/repair/rejoin/shutdownMarker.js';
import { HintFile, readHints } from '../../../../src/cluster/replication/hints/hintFile.js';
import { lossTimesFile } from '../../../../src/cluster/replication/lostWrites.js';
import { tombstoneRequest } from '../../../../src/cluster/replication/replicaRequests.js';
import { BackupReader } from '../../../../src/persistence/backup/backupReader.js';
import { BackupWriter } from '../../../../src/persistence/backup/backupWriter.js';
import {
  type Device,
  encryptedDevice,
  systemDevice,
} from '../../../../src/persistence/disk/device.js';
import { type DataKeys, NO_KEYS } from '../../../../src/persistence/disk/encryption.js';
import { logFileName, logPath } from '../../../../src/persistence/disk/fileNames.js';
import {
  readSupportedVersion,
  recordVersion,
} from '../../../../src/persistence/disk/versionFile.js';
import { FileScan } from '../../../../src/persistence/format/fileScan.js';
import { readManifest } from '../../../../src/persistence/format/manifest.js';
import {
  encodeRecord,
  KIND,
  type LogRecord,
  RecordCursor,
} from '../../../../src/persistence/format/record.js';
import { scanBlocks } from '../../../../src/persistence/format/verify.js';
import { PositionLog } from '../../../../src/persistence/wal/positionLog.js';
import { CONDITION, PositionTable } from '../../../../src/persistence/wal/positionTable.js';
import { requestFrame } from '../../../../src/protocol/request.js';
import {
  ENCODING_PART,
  FLAG_AUTHOR,
  FLAG_TTL,
  NAMESPACE_STRONG,
  OP_SET,
  TYPE_SET,
} from '../../../../src/protocol/wire.js';
import { encodeTopology } from '../../../../src/topology/topologyCodec.js';
import { editValue, START_MS, versionAt } from '../../persistence/support/files.js';
import {
  GOLDEN_BLOCKS,
  GOLDEN_ITEMS,
  GOLDEN_KEYS,
  makeGolden,
  makeGoldenBackup,
  makeGoldenCompacted,
} from '../../persistence/support/goldenLogs.js';
import { SCAN_DOUBT } from './clusterFormats.js';
import {
  BOOT_A,
  BOOT_B,
  bytesOf,
  CLOCK,
  CLUSTER,
  countingRandom,
  fileSample,
  KEY,
  plainAndEncrypted,
  requestIn,
  TOPOLOGY,
  VERSION,
} from './fixtures.js';
import { type Format, type Sample, samples } from './golden.js';

function recordAt(cursor: RecordCursor): LogRecord {
  const { kind, encoding, expiryMs } = cursor;
  const [key, value] = [Buffer.from(cursor.key()), Buffer.from(cursor.value())];
  return { kind, encoding, expiryMs, version: cursor.version(), key, value };
}

function readRecord(bytes: Uint8Array): LogRecord {
  const cursor = new RecordCursor();
  cursor.reset(bytes, 0, bytes.length);
  cursor.next();
  return recordAt(cursor);
}

function readLogFile(device: Device, folder: string, number: number): LogRecord[] {
  const scan = new FileScan(device, logPath(folder, number));
  const records: LogRecord[] = [];
  scanBlocks(scan, (cursor) => {
    while (cursor.next()) if (cursor.kind !== 'footer') records.push(recordAt(cursor));
  });
  scan.close();
  return records;
}

const LOGS = [
  { name: 'format-1', make: makeGolden, next: 3, floor: 0n, numbers: [1, 2] },
  {
    name: 'format-1-compacted',
    make: makeGoldenCompacted,
    next: 10,
    floor: versionAt(START_MS + 4500),
    numbers: [5, 8, 9],
  },
] as const;

function logSamples(log: (typeof LOGS)[number], path: string, device: Device): [string, Sample][] {
  const { make, next, floor, numbers } = log;
  const entry = (
    name: string,
    load: (folder: string) => unknown,
    meaning: unknown,
  ): [string, Sample] => [
    `${path}/${name}`,
    fileSample(name, (folder) => make(folder, device), load, meaning),
  ];
  const loadManifest = (folder: string): unknown => {
    const manifest = readManifest(device, folder);
    return [manifest?.next, manifest?.floor, manifest?.files.map(({ number }) => number)];
  };
  return [
    entry('MANIFEST', loadManifest, [next, floor, numbers]),
    ...numbers.map((n) =>
      entry(logFileName(n), (folder) => readLogFile(device, folder, n), GOLDEN_BLOCKS[n].flat()),
    ),
  ];
}

function readBackup(bytes: Uint8Array, keys: DataKeys): LogRecord[] {
  const records: LogRecord[] = [];
  const reader = new BackupReader(1 << 20, (cursor) => void records.push(recordAt(cursor)), keys);
  reader.push(bytes);
  reader.finish();
  return records;
}

const backupSample = (keys: DataKeys): Sample => ({
  write: () => makeGoldenBackup(keys),
  read: (bytes) => readBackup(bytes, keys),
  meaning: GOLDEN_ITEMS,
});

const NO_BYTES = bytesOf('');
const PUT: LogRecord = {
  kind: 'put',
  encoding: 1,
  version: VERSION,
  expiryMs: START_MS + 1000,
  key: KEY,
  value: bytesOf('value'),
};
const WITHOUT_VALUE = { ...PUT, encoding: 0, value: NO_BYTES };

function writeStrongBackup(): Uint8Array {
  const { key, value, encoding } = PUT;
  const fields = { flags: FLAG_TTL | FLAG_AUTHOR, ttlMs: 1000, author: 77, key, value, encoding };
  const set = requestFrame({ id: 0, opcode: OP_SET, namespace: NAMESPACE_STRONG, ...fields });
  const pieces: Uint8Array[] = [];
  const writer = new BackupWriter(
    new Uint8Array(32),
    START_MS,
    (bytes) => void pieces.push(bytes.slice()),
    NO_KEYS,
  );
  writer.putStrong(set, requestIn(set), START_MS);
  writer.finish();
  return Buffer.concat(pieces);
}

const NEW_NODE: HardState = {
  instanceId: BOOT_A,
  instance: { group: 'e1e2e3e4e5e6e7e8', version: 1 },
  acceptor: {},
  joinTargets: [],
};
const MEMBER: HardState = {
  ...NEW_NODE,
  current: TOPOLOGY,
  instance: { group: CLUSTER, version: 8 },
};
const BALLOT = { round: 2, id: 'b', instanceId: BOOT_B };

function stateFileSample(keys: DataKeys): Sample {
  const storeIn = (folder: string) => stateFile(encryptedDevice(keys), folder, countingRandom());
  return fileSample(
    'cluster.memory',
    (folder) => storeIn(folder).save(encodeHardState(MEMBER), ignore),
    (folder) => decodeHardState(storeIn(folder).load() ?? NO_BYTES),
    MEMBER,
  );
}

/** The journal adds two hints, and removes the first. */
function hintFileSample(keys: DataKeys): Sample {
  const device = encryptedDevice(keys);
  const record = tombstoneRequest(KEY, VERSION, START_MS);
  const hint = { key: 'key', version: VERSION, record, sinceMs: 9_000 };
  const save = (folder: string): void => {
    const file = new HintFile({
      device,
      folder,
      clock: CLOCK,
      random: countingRandom(),
      onError: ignore,
    });
    file.rewrite([['b', hint]]);
    file.add('c', hint, hint.sinceMs);
    file.remove('b', hint);
    file.flush(0, () => []);
    file.close();
  };
  const meaning = { hints: [['c', hint]], corruptBytes: 0 };
  return fileSample('cluster.hints', save, (folder) => readHints(device, folder, CLOCK), meaning);
}

const STAMPS: SavedStamps = {
  own: [{ run: CLUSTER, count: 7 }],
  peers: [['10.0.0.1:7700', { run: 'f'.repeat(16), count: 300 }]],
};

function storeSample<T>(
  name: string,
  storeIn: (device: Device, folder: string) => { load(): unknown; save(value: T): void },
  value: NoInfer<T>,
): Sample {
  return fileSample(
    name,
    (folder) => storeIn(systemDevice, folder).save(value),
    (folder) => storeIn(systemDevice, folder).load(),
    value,
  );
}

function remoteContactFile(device: Device, folder: string) {
  const contacts = new RemoteContacts({
    name: 'west',
    clock: CLOCK,
    log: { debug: ignore, info: ignore, warn: ignore, error: ignore },
    location: { device, folder },
    fetchPeerContacts: async () => [],
  });
  return { load: () => contacts.contact, save: contacts.advance.bind(contacts) };
}

function remoteGapsFile(device: Device, folder: string) {
  const log = { debug: ignore, info: ignore, warn: ignore, error: ignore };
  const deps = { name: 'west', clock: CLOCK, log, location: { device, folder } };
  const gaps = new Gaps({ ...deps, store: { highestVersion: 0n } }, 0);
  const save = ({ sinceMs }: Gap): void => {
    gaps.open('a', sinceMs);
    gaps.lose('a');
    gaps.stop();
  };
  return { load: () => gaps.get('a'), save };
}

const REMOTE_GAPS = storeSample('cluster.gaps.west', remoteGapsFile, {
  sinceMs: START_MS - 9,
  lostUntilMs: CLOCK.nowMs(),
  revision: 0,
});

/** The record of a master whose partition 5 has a write that no entry has yet. */
function positionsRecord(): LogRecord {
  const table = new PositionTable();
  const log = new PositionLog(table);
  table.cluster = '0123456789abcdef';
  table.ranges = 6;
  table.set(5, { term: 7, index: 8, author: 3, databases: 4, condition: CONDITION.complete });
  table.setMaster(5, true);
  log.capture(9 << 8);
  return readRecord(log.takeRecord() as Uint8Array);
}

const LOSS_TIMES = { allMs: START_MS, byPeer: [['10.0.0.1:7700', START_MS + 1] as const] };

export const FILE_FORMATS: readonly Format[] = [
  {
    name: 'data-log',
    isBinary: true,
    samples: Object.fromEntries(
      LOGS.flatMap((log) => [
        ...logSamples(log, log.name, systemDevice),
        ...logSamples(log, `${log.name}-encrypted`, encryptedDevice(GOLDEN_KEYS)),
      ]),
    ),
  },
  {
    name: 'log-records',
    // The finished files of the data log have footers.
    kinds: Object.keys(KIND).filter((kind) => kind !== 'footer'),
    samples: samples(encodeRecord, readRecord, {
      put: PUT,
      remove: { ...WITHOUT_VALUE, kind: 'remove' },
      clear: { ...WITHOUT_VALUE, kind: 'clear', encoding: 4, expiryMs: 0, key: NO_BYTES },
      purge: { ...WITHOUT_VALUE, kind: 'purge', expiryMs: 0 },
      strongPut: { ...PUT, kind: 'strongPut' },
      positions: positionsRecord(),
      part: {
        ...PUT,
        kind: 'part',
        encoding: TYPE_SET | ENCODING_PART,
        value: Buffer.from('0900000000000000' + '02000000' + '01000000016d', 'hex'),
      },
      edit: {
        ...PUT,
        kind: 'edit',
        encoding: TYPE_SET,
        value: editValue(VERSION - 1n, 9n, [1, 1, 0x6d]),
      },
      renewal: {
        ...PUT,
        kind: 'renewal',
        value: Buffer.from('0700000000000000' + '0100000000000066' + 'efcdab89', 'hex'),
      },
    }),
  },
  {
    name: 'backup',
    isBinary: true,
    samples: {
      'format-1-backup.orlop': backupSample(NO_KEYS),
      'format-1-backup-encrypted.orlop': backupSample(GOLDEN_KEYS),
    },
  },
  {
    name: 'strong-backup',
    samples: {
      'a key whose version field is its author': {
        write: writeStrongBackup,
        read: (bytes) => readBackup(bytes, NO_KEYS),
        meaning: [{ ...PUT, kind: 'strongPut', version: 77n }],
      },
    },
  },
  {
    name: 'cluster-state',
    samples: samples(encodeHardState, decodeHardState, {
      'a new node': NEW_NODE,
      'a member': MEMBER,
      'a promise': { ...MEMBER, acceptor: { promised: BALLOT } },
      'an accepted value': {
        ...MEMBER,
        acceptor: {
          promised: { ...BALLOT, round: 3 },
          accepted: { ballot: BALLOT, value: encodeTopology({ ...TOPOLOGY, version: 8 }) },
        },
      },
      'a dissolved cluster': { ...MEMBER, joinTargets: ['b', '@10.0.0.3:7701'] },
    }),
  },
  { name: 'cluster-state-file', samples: plainAndEncrypted(stateFileSample) },
  { name: 'hint-file', samples: plainAndEncrypted(hintFileSample) },
  {
    name: 'small-files',
    samples: {
      'cluster version': fileSample(
        'VERSION',
        (folder) => recordVersion(systemDevice, folder, 2),
        (folder) => readSupportedVersion(systemDevice, folder),
        2,
      ),
      'clear baseline': storeSample('cluster.baseline', clearBaselineFile, {
        cluster: CLUSTER,
        version: VERSION,
      }),
      doubts: storeSample('cluster.doubts', doubtFile, {
        scans: [SCAN_DOUBT],
        loggedUntilMs: START_MS - 7,
        wroteUntilMs: START_MS,
      }),
      'last contact': storeSample('cluster.touched', lastContactFile, {
        contactMs: START_MS,
        deletionHorizonMs: START_MS - 7,
      }),
      'repair checkpoints': storeSample('cluster.checkpoints', checkpointFile, {
        scope: CLUSTER,
        peers: [{ id: '10.0.0.1:7700', run: CLUSTER, checkpoint: 1_700_000_000 }],
      }),
      stamps: fileSample(
        'cluster.stamps',
        (folder) => stampFile(systemDevice, folder).save(STAMPS, ignore),
        (folder) => stampFile(systemDevice, folder).load(),
        STAMPS,
      ),
      'lost writes': fileSample(
        'cluster.undelivered',
        (folder) => lossTimesFile(systemDevice, folder).save(LOSS_TIMES),
        (folder) => lossTimesFile(systemDevice, folder).take(),
        LOSS_TIMES,
      ),
      'remote contact': storeSample('cluster.remote.west', remoteContactFile, {
        clusterId: CLUSTER,
        timeMs: START_MS,
      }),
      'remote gaps': { ...REMOTE_GAPS, isOnlyRead: true },
      'remote gaps: without an outage': REMOTE_GAPS,
      'unclean shutdown': storeSample(
        'cluster.gap',
        (device, folder) => shutdownMarkerFile(device, folder, true),
        true,
      ),
    },
  },
];
