import { AsyncLocalStorage } from 'node:async_hooks';
import { BatchScope } from './batchScope.js';

/** All clients and caches of a thread share it, because a loader may use any of them. */
export const nodeBatchScope = new BatchScope(new AsyncLocalStorage());
