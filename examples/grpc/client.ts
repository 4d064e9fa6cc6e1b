/**
 * Uses Orlop over gRPC. With Node 22.18 or later, and `npm install @grpc/grpc-js
 * @grpc/proto-loader`, in this folder:
 *
 *   orlop serve --grpc-port 7702
 *   node client.ts 127.0.0.1:7702
 *
 * Set ORLOP_TOKEN if the node requires a token.
 */
import { Client, credentials, Metadata, type ServiceError, status } from '@grpc/grpc-js';
import { loadSync, type MethodDefinition } from '@grpc/proto-loader';

// Versions need 64 bits, so they must not become numbers.
const includeDirs = ['../../schemas/proto'];
const options = { includeDirs, keepCase: true, longs: String, defaults: true };
const service = loadSync('orlop/v1/cache.proto', options)['orlop.v1.Cache'];

const client = new Client(process.argv[2] ?? '127.0.0.1:7702', credentials.createInsecure());
const metadata = new Metadata();
if (process.env.ORLOP_TOKEN) metadata.set('authorization', `Bearer ${process.env.ORLOP_TOKEN}`);

// In an application, generate the types, for example with proto-loader-gen-types.
interface BatchGetResponse {
  responses: { found: boolean; value: { data: Buffer }; error: { message: string } | null }[];
}

function call<Response>(name: string, request: object): Promise<Response> {
  const method = Reflect.get(service ?? {}, name) as MethodDefinition<object, Response>;
  const { path, requestSerialize: write, responseDeserialize: read } = method;
  const deadline = Date.now() + 30_000;
  return new Promise((resolve, reject) => {
    client.makeUnaryRequest(path, write, read, request, metadata, { deadline }, (error, response) =>
      error ? reject(error) : resolve(response as Response),
    );
  });
}

const key = Buffer.from('greeting');
const value = { data: Buffer.from('hello'), encoding: 'ENCODING_TEXT' };
await call('Set', { key, value, ttl_ms: 60_000 });

const batch = { keys: [key, Buffer.from('missing')], consistency: 'CONSISTENCY_QUORUM' };
for (const { found, value, error } of (await call<BatchGetResponse>('BatchGet', batch)).responses)
  console.log(error?.message ?? (found ? value.data.toString() : 'not found'));

await call('Increment', { key }).catch((error: ServiceError) => {
  console.log(status[error.code], error.metadata.get('orlop-status')[0]);
});

client.close();
