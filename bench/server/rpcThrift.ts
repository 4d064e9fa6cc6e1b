/** The Thrift clients of the `rpc` benchmark: generated code on Apache's library. */
import { createRequire } from 'node:module';
import thrift from 'thrift';
import type * as Service from '../../examples/thrift/gen-nodejs/Cache.js';
import { packageFile } from '../../src/base/packageRoot.js';
import type { RpcBenchProtocol } from './rpcProtocol.js';

const generated = packageFile('examples', 'thrift', 'gen-nodejs', 'Cache.js');
const { Client } = createRequire(import.meta.url)(generated) as typeof Service;

function thriftWith(name: string, protocol: thrift.TProtocolConstructor): RpcBenchProtocol {
  return {
    name: `Thrift (${name})`,
    portFlag: '--thrift-port',
    async connect(port) {
      const options = { transport: thrift.TFramedTransport, protocol };
      const connection = thrift.createConnection('127.0.0.1', port, options);
      const cache = thrift.createClient(Client, connection);
      // The node closes a connection that is silent at first, as it is while other scenarios run.
      await cache.login({});
      return {
        set: async (key, data) => void (await cache.put({ key, value: { data } })),
        get: async (key) => (await cache.get(key)).value?.data,
        batchGet: async (keys) => (await cache.get_batch([...keys])).map((it) => it.value?.data),
        close: () => connection.end(),
      };
    },
  };
}

export const THRIFT_BINARY = thriftWith('binary', thrift.TBinaryProtocol);
export const THRIFT_COMPACT = thriftWith('compact', thrift.TCompactProtocol);
