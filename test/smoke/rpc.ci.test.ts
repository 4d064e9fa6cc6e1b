/** gRPC and Thrift serve a call and shut down. `testVersions` runs it on each version of Node. */
import { once } from 'node:events';
import { connect } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { GrpcClient, orlopStatusOf } from '../e2e/support/grpcClient.js';
import { RPC_PORT_FLAGS } from '../e2e/support/server.js';
import { startTemporaryServer } from '../e2e/support/temporaryServer.js';
import { clientOn, thrift, types } from '../support/thriftClient.js';

it('Thrift reads what gRPC wrote, and open connections do not hold the shutdown', async () => {
  const flags = [...RPC_PORT_FLAGS, '--drain-timeout', '1h'];
  const server = await startTemporaryServer({ flags });
  const grpc = new GrpcClient(`127.0.0.1:${server.grpcPort}`);
  onTestFinished(() => grpc.close());
  const [key, data] = [Buffer.from('key'), Buffer.from('value')];
  const { version } = await grpc.call('Cache/Set', { key, value: { data } });

  const socket = connect(server.thriftPort, '127.0.0.1');
  onTestFinished(() => void socket.destroy());
  const read = await clientOn(socket, 'compact').get(key, types.Consistency.ONE);
  expect(read.value?.data).toEqual(data);
  expect(read.version && thrift.toBigInt(read.version)).toBe(BigInt(version));

  // The node ends these calls itself, and versions of Node differ in how they close a stream.
  const oversized = grpc.call('Health/Check', { service: 'x'.repeat(5000) });
  expect(await oversized.catch(orlopStatusOf)).toBe('TOO_LARGE');
  const pipeline = grpc.pipeline();
  pipeline.write({ get: { key } });
  await once(pipeline, 'data');
  const [[error], exit] = await Promise.all([once(pipeline, 'error'), server.stop()]);
  expect([orlopStatusOf(error), exit]).toEqual(['SHUTTING_DOWN', { code: 0, signal: null }]);
});
