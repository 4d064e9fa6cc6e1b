import { expect, it } from 'vitest';
import { localStateDir, nodeFlags } from '../../../src/cli/localCluster.js';
import { configFromFlags } from '../../../src/config/load.js';

it('keeps the state of each layout apart, so that no earlier run overrides the flags', () => {
  const folderOf = (flags: object, nodes = 3) =>
    localStateDir(configFromFlags({ stateDir: '/state', ...flags }), nodes);
  const layouts = [{}, { respPort: 6379 }, { strategy: 'chain' }, { replicas: 2 }];
  const folders = [...layouts.map((flags) => folderOf(flags)), folderOf({}, 2)];
  expect(new Set(folders).size).toBe(folders.length);
  expect(folderOf({ memory: '64mb', grpcPort: 7702 })).toBe(folderOf({}));
  expect(folderOf({ unshardedDatabases: 'all' })).toBe(folderOf({ respPort: 6379 }));
});

it('gives each node of a local cluster its own log file', () => {
  const options = { nodes: 2, port: 7700, flags: [], dataDir: undefined };
  expect(nodeFlags(options, 1)).not.toContain('--log-file');
  const flags = nodeFlags({ ...options, logFile: '/var/log/orlop.log' }, 1);
  expect(flags.slice(-2)).toEqual(['--log-file', '/var/log/node-2-orlop.log']);
});

it('spaces the ports of gRPC and Thrift like the others, unless they are 0', () => {
  const protocolPorts = { grpc: 7702, thrift: 0 };
  const options = { nodes: 2, port: 7700, flags: [], dataDir: undefined };
  expect(nodeFlags({ ...options, protocolPorts }, 1).join(' ')).toContain(
    '--grpc-port 7712 --thrift-port 0',
  );
});
