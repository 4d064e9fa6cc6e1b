/** Exports shared by the Node.js and browser entry points. */

export type * from '../protocol/apiTypes.js';
export type { ConsistencyLevel } from '../protocol/consistencyLevel.js';
export * from '../protocol/errors.js';
export { Client, type CloseOptions } from './client.js';
export type { ClientEvent, EventListener } from './events.js';
export type {
  CallOptions,
  ClientOptions,
  Credentials,
  CredentialsProvider,
  TlsOptions,
} from './options.js';
export type { GetOrSetOptions } from './readThrough.js';
export type { ReadYourWritesSession } from './readYourWrites.js';
