import type { ProtocolAdapter } from './adapter.js';
import { grpcAdapter } from './grpcAdapter.js';
import { restAdapter } from './restAdapter.js';
import { thriftBinaryAdapter, thriftCompactAdapter } from './thriftAdapter.js';
import { webSocketAdapter } from './webSocketAdapter.js';

/** The protocols with versions and encodings. WebSocket comes first, as the reference. */
export const ADAPTERS: readonly ProtocolAdapter[] = [
  webSocketAdapter,
  restAdapter,
  grpcAdapter,
  thriftBinaryAdapter,
  thriftCompactAdapter,
];
