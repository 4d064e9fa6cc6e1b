/**
 * A process with an empty `@grpc/grpc-js` handler for `Cache.Get`. As in a node, channelz is off.
 * It sends its port to its parent, and exits with it.
 */
import { Server, ServerCredentials, type sendUnaryData } from '@grpc/grpc-js';
import { CACHE_SERVICE } from './rpcGrpc.js';

const server = new Server({ 'grpc.enable_channelz': 0 });
server.addService(CACHE_SERVICE, {
  Get: (_: unknown, send: sendUnaryData<object>) => send(null, {}),
});
server.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), (error, port) => {
  if (error) throw error;
  process.send?.(port);
});
process.on('disconnect', () => process.exit());
