import { connect } from '@orlop/client';
import { createCacheHandler } from '@orlop/client/next';

const urls = (process.env.ORLOP_URL ?? 'ws://127.0.0.1:7700').split(',');
// While the cache is down, each read and write waits this long.
const timeoutMs = Number(process.env.CACHE_TIMEOUT_MS ?? 500);

export default createCacheHandler(connect(urls, { level: 'quorum', timeoutMs }));
