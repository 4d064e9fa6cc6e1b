/** A gRPC client for tests, made from the published `.proto` files. */
import {
  type CallOptions,
  Client,
  type ClientDuplexStream,
  type ClientReadableStream,
  credentials,
  Metadata,
  type ServiceError,
} from '@grpc/grpc-js';
import { loadSync, type MethodDefinition, type ServiceDefinition } from '@grpc/proto-loader';
import { protoPath as HEALTH_PROTO } from 'grpc-health-check';
import { packageFile } from '../../../src/base/packageRoot.js';
import type { ClientTls } from './certificates.js';

const DEFINITION = loadSync(
  [...['cache', 'strong', 'cluster'].map((name) => `orlop/v1/${name}.proto`), HEALTH_PROTO],
  {
    keepCase: true,
    longs: String,
    enums: String,
    defaults: true,
    includeDirs: [packageFile('schemas', 'proto')],
  },
);

/** The fields that tests read. 64-bit integers are decimal strings, and enums their names. */
export interface Response {
  readonly found: boolean;
  readonly applied: boolean;
  readonly reason: string;
  readonly value: { data: Buffer; encoding: string; type_name: string } | null;
  readonly version: string;
  readonly ttl_ms?: string;
  readonly counter?: string;
  readonly error: { status: string; message: string } | null;
  readonly responses: Response[];
  readonly keys: Buffer[];
  readonly cursor: string;
  readonly id: string;
  readonly get?: Response;
  readonly item: Response | null;
  readonly granted: boolean;
  readonly lease: string;
  readonly increment?: Response;
  readonly status: string;
  readonly nodes: { id: string; role: string }[];
}

/** `name` is such as `Cache/Get` or `Health/Check`. */
export function methodOf(name: string): MethodDefinition<object, Response> {
  const [service = '', method = ''] = name.split('/');
  const full = service === 'Health' ? 'grpc.health.v1.Health' : `orlop.v1.${service}`;
  return (DEFINITION[full] as ServiceDefinition)[method] as MethodDefinition<object, Response>;
}

/** The names of the methods of one of Orlop's services. */
export function methodsOf(service: string): string[] {
  return Object.keys(DEFINITION[`orlop.v1.${service}`] as ServiceDefinition);
}

/** The trailer `orlop-status` of a failed call. */
export function orlopStatusOf(error: unknown): string | undefined {
  return (error as Partial<ServiceError>).metadata?.get('orlop-status')[0]?.toString();
}

function pem(text: string | undefined): Buffer | null {
  return text === undefined ? null : Buffer.from(text);
}

export class GrpcClient {
  readonly #client: Client;
  readonly #metadata = new Metadata();

  constructor(address: string, authorization?: string, tls?: ClientTls) {
    const channel = tls
      ? credentials.createSsl(pem(tls.ca), pem(tls.key), pem(tls.cert))
      : credentials.createInsecure();
    this.#client = new Client(address, channel, {
      'grpc.use_local_subchannel_pool': 1,
      'grpc.max_receive_message_length': -1,
      'grpc.enable_http_proxy': 0,
      // An IP address is not a valid server name.
      ...(tls && { 'grpc.ssl_target_name_override': 'localhost' }),
    });
    if (authorization !== undefined) this.#metadata.set('authorization', authorization);
  }

  call(name: string, request: object = {}, options: CallOptions = {}): Promise<Response> {
    const { path, requestSerialize, responseDeserialize } = methodOf(name);
    return new Promise((resolve, reject) => {
      this.#client.makeUnaryRequest(
        path,
        requestSerialize,
        responseDeserialize,
        request,
        this.#metadata,
        options,
        (error, response) => (error ? reject(error) : resolve(response as Response)),
      );
    });
  }

  stream(name: string, request: object): ClientReadableStream<Response> {
    const { path, requestSerialize, responseDeserialize } = methodOf(name);
    return this.#client.makeServerStreamRequest(
      path,
      requestSerialize,
      responseDeserialize,
      request,
      this.#metadata,
    );
  }

  pipeline(): ClientDuplexStream<object, Response> {
    const { path, requestSerialize, responseDeserialize } = methodOf('Cache/Pipeline');
    return this.#client.makeBidiStreamRequest(
      path,
      requestSerialize,
      responseDeserialize,
      this.#metadata,
    );
  }

  close(): void {
    this.#client.close();
  }
}
