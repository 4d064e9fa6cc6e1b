/** Exports shared by the Node.js and browser entry points. */

export type { NamespaceStats } from '../loading/counters.js';
export type { BatchLoadContext, BatchLoader, LoadedValues } from '../loading/loadBatch.js';
export type { EntryControls, LoadContext, Loader } from '../loading/loadContext.js';
export type { GetOrSetOptions } from '../loading/options.js';
export type * from '../protocol/apiTypes.js';
export type { ConsistencyLevel } from '../protocol/consistencyLevel.js';
export * from '../protocol/errors.js';
export type * from '../protocol/serializer.js';
export type { HeldLock, StrongScanOptions } from '../protocol/strongScan.js';
export type { TagSnapshot } from '../protocol/taggedEntry.js';
export type {
  Comparison,
  OperationResult,
  Transaction,
  TransactionOperation,
  TransactionResult,
} from '../protocol/transactionBuilder.js';
export type { TypedValue, ValueEncoding } from '../protocol/typedValue.js';
export type { GetOptions, TagOptions } from './caching/tags.js';
export type { ReadYourWritesSession } from './calls/readYourWrites.js';
export type { CommandArgument, CommandOptions } from './calls/redisCall.js';
export type { CommandReply } from './calls/redisReply.js';
export { Client, type CloseOptions } from './client.js';
export type { ElementOf, Elements, ElementValue, Entries } from './collections/elements.js';
export type { Hashes } from './collections/hashes.js';
export type { Lists, PopOptions } from './collections/lists.js';
export type { Multi, MultiResults } from './collections/multi.js';
export type { CollectionOptions, CollectionWriteOptions } from './collections/runner.js';
export type { Sets } from './collections/sets.js';
export type {
  RangeOptions,
  ScoredMember,
  ScoreRangeOptions,
  SortedSets,
} from './collections/sortedSets.js';
export type { ClientEvent, EventListener } from './events.js';
export type { KeyScanOptions } from './keyScan.js';
export { Keyspace, Namespace, type NamespaceKey } from './keyspace.js';
export type { Lock, LockOptions } from './lock.js';
export type { NearCacheStats } from './nearCache/nearCache.js';
export type { NearCacheOptions } from './nearCache/options.js';
export type {
  ClientOptions,
  CompressOptions,
  Credentials,
  CredentialsProvider,
  TlsOptions,
  TlsProvider,
} from './options.js';
export type { MessageListener, PublishOptions, SubscribeOptions, Subscription } from './pubSub.js';
export type { RateLimitOptions, RateLimitResult } from './rateLimit.js';
export type { StrongCallOptions, StrongClient, StrongSetOptions } from './strong.js';
export { exportToOpenTelemetry, exportToPrometheus } from './telemetry/metrics.js';
export type { TraceMessage } from './telemetry/tracing.js';
export type { NamespaceOptions } from './view.js';
export type { WatchEvent, Watcher, WatchOptions } from './watch/watcher.js';
