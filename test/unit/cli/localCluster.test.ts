import { expect, it } from 'vitest';
import { nodeFlags } from '../../../src/cli/localCluster.js';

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
