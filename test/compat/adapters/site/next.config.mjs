import { fileURLToPath } from 'node:url';

export default {
  cacheHandler: fileURLToPath(new URL('cacheHandler.mjs', import.meta.url)),
  experimental: { cpus: 1 },
};
