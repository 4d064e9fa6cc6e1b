/** Registers the methods of a service, and gives them decoded requests and their `GrpcCall`. */
import type {
  Metadata,
  Server,
  ServerDuplexStream,
  ServerUnaryCall,
  ServerWritableStream,
  sendUnaryData,
} from '@grpc/grpc-js';
import type protobuf from 'protobufjs';
import { StatusError } from '../../protocol/errors.js';
import { STATUS } from '../../protocol/status.js';
import type { GrpcCall } from './grpcCall.js';
import { toStatusError } from './grpcStatus.js';
import { decode, encode } from './schema.js';

/** Ends a unary call. */
export type Reply = (response: object | StatusError) => void;

export interface MessageTypes {
  readonly request: protobuf.Type;
  readonly response: protobuf.Type;
}

/** The call that has this metadata, unless it has been closed. */
export type CallLookup = (metadata: Metadata) => GrpcCall | undefined;

/** Handlers decode and encode, so that they can account for bytes and report clear errors. */
const unchanged = (bytes: Buffer): Buffer => bytes;

export class ServiceBuilder {
  readonly #server: Server;
  readonly #service: protobuf.Service;
  readonly #callOf: CallLookup;

  constructor(server: Server, service: protobuf.Service, callOf: CallLookup) {
    this.#server = server;
    this.#service = service;
    this.#callOf = callOf;
  }

  typesOf(name: string): MessageTypes {
    const method = this.#service.methods[name];
    const request = method?.resolvedRequestType;
    const response = method?.resolvedResponseType;
    if (!request || !response) throw new Error(`${this.#service.name} has no method ${name}`);
    return { request, response };
  }

  /** The handler may throw or reject instead of replying. It runs with `runBudgeted`. */
  unary<Request>(
    name: string,
    handler: (request: Request, call: GrpcCall, reply: Reply) => Promise<void> | void,
  ): void {
    const types = this.typesOf(name);
    const handle = (unary: ServerUnaryCall<Buffer, Buffer>, send: sendUnaryData<Buffer>): void => {
      const call = this.#callOf(unary.metadata);
      if (call === undefined) return;
      const { host } = call.owner;
      const reply: Reply = (response) => {
        if (response instanceof StatusError) return send(call.failure(response));
        call.sendResponse(encode(types.response, response));
      };
      call.inFlight = 1;
      // The credentials may have been revoked while the message arrived.
      call.login((refusal) => {
        try {
          if (refusal !== undefined) throw refusal;
          if (host.isDraining) throw new StatusError(STATUS.SHUTTING_DOWN);
          const start = () => handler(decode(types.request, unary.request), call, reply);
          const started = call.runBudgeted(name, start);
          if (started instanceof Promise) started.catch((error) => reply(toStatusError(error)));
        } catch (error) {
          reply(toStatusError(error));
        }
      });
    };
    this.#server.register(this.#pathOf(name), handle, unchanged, unchanged, 'unary');
  }

  /** Asks `produce` for a response only when the previous one has been sent. */
  serverStream<Request>(
    name: string,
    produce: (request: Request, call: GrpcCall) => AsyncIterable<object>,
  ): void {
    const types = this.typesOf(name);
    const handle = async (stream: ServerWritableStream<Buffer, Buffer>): Promise<void> => {
      const call = this.#callOf(stream.metadata);
      if (call === undefined) return;
      try {
        const request = await call.runBudgeted(name, () =>
          decode<Request>(types.request, stream.request),
        );
        if (request === undefined) return;
        for await (const response of produce(request, call)) {
          const bytes = encode(types.response, response);
          call.onSending(bytes.length);
          await new Promise((resolve) => stream.write(bytes, resolve));
          call.onSent(bytes.length);
          if (call.isClosed) return;
        }
        stream.end();
      } catch (error) {
        stream.emit('error', call.failure(toStatusError(error)));
      }
    };
    this.#server.register(this.#pathOf(name), handle, unchanged, unchanged, 'serverStream');
  }

  duplex(
    name: string,
    handler: (stream: ServerDuplexStream<Buffer, Buffer>, call: GrpcCall) => void,
  ): void {
    const handle = (stream: ServerDuplexStream<Buffer, Buffer>): void => {
      const call = this.#callOf(stream.metadata);
      if (call !== undefined) handler(stream, call);
    };
    this.#server.register(this.#pathOf(name), handle, unchanged, unchanged, 'bidi');
  }

  #pathOf(method: string): string {
    // A full name starts with a dot.
    return `/${this.#service.fullName.slice(1)}/${method}`;
  }
}
