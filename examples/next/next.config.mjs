import { fileURLToPath } from 'node:url';

const handler = fileURLToPath(new URL('cacheHandler.mjs', import.meta.url));

export default {
  cacheHandler: handler,
  cacheHandlers: { default: handler, remote: handler },
  cacheComponents: true,
  deploymentId: process.env.RELEASE,
};
