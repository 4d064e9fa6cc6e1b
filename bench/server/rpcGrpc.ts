/** The gRPC client of the `rpc` benchmark. */
import { Client, credentials } from '@grpc/grpc-js';
import { loadSync, type ServiceDefinition } from '@grpc/proto-loader';
import { packageFile } from '../../src/base/packageRoot.js';
import type { RpcBenchProtocol } from './rpcProtocol.js';

export const CACHE_SERVICE = loadSync('orlop/v1/cache.proto', {
  keepCase: true,
  includeDirs: [packageFile('schemas', 'proto')],
})['orlop.v1.Cache'] as ServiceDefinition;

interface Response {
  readonly value?: { readonly data: Buffer };
  readonly responses?: readonly Response[];
}

function call(client: Client, name: string, request: object): Promise<Response> {
  const method = CACHE_SERVICE[name];
  if (method === undefined) throw new Error(`Cache has no method ${name}`);
  const { path, requestSerialize, responseDeserialize } = method;
  return new Promise((resolve, reject) => {
    client.makeUnaryRequest(path, requestSerialize, responseDeserialize, request, (error, it) =>
      error ? reject(error) : resolve(it as Response),
    );
  });
}

export const GRPC: RpcBenchProtocol = {
  name: 'gRPC',
  portFlag: '--grpc-port',
  async connect(port) {
    // Otherwise all clients would share one connection.
    const options = { 'grpc.use_local_subchannel_pool': 1, 'grpc.enable_channelz': 0 };
    const client = new Client(`127.0.0.1:${port}`, credentials.createInsecure(), options);
    return {
      set: async (key, data) => void (await call(client, 'Set', { key, value: { data } })),
      get: async (key) => (await call(client, 'Get', { key })).value?.data,
      batchGet: async (keys) =>
        (await call(client, 'BatchGet', { keys })).responses?.map((it) => it.value?.data) ?? [],
      close: () => client.close(),
    };
  },
};
