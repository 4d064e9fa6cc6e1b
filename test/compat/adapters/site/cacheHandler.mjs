import { connect } from '@orlop/client';
import { createCacheHandler } from '@orlop/client/next';

const options = { level: 'quorum', timeoutMs: Number(process.env.TIMEOUT_MS ?? 30_000) };

export default createCacheHandler(connect(process.env.ORLOP_URL ?? 'ws://127.0.0.1:1', options));
