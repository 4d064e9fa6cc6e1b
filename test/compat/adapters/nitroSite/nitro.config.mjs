export default {
  compatibilityDate: '2026-01-01',
  storage: {
    cache: { driver: '@orlop/client/unstorage', ttl: 7200, level: 'all', timeoutMs: 30_000 },
  },
};
