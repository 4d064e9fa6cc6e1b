/** The benchmark imports these through this file, so that they resolve from this folder. */
export { default as KeyvRedis } from '@keyv/redis';
export { BentoCache, bentostore } from 'bentocache';
export { redisDriver as bentoRedis } from 'bentocache/drivers/redis';
export { createCache as createCacheManager } from 'cache-manager';
export { RedisStore as RedisSessions } from 'connect-redis';
export { Keyv } from 'keyv';
export { RedisStore as RedisLimits } from 'rate-limit-redis';
export { createStorage } from 'unstorage';
export { default as unstorageRedis } from 'unstorage/drivers/redis';
