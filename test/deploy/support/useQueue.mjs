// useQueue.mjs OPTIONS: uses the queue database of docs/production.md as a library would,
// with the options of ioredis in the JSON file OPTIONS, and prints what it saw. It leaves no key.
import { readFileSync } from 'node:fs';
import { Redis } from 'ioredis';

const options = JSON.parse(readFileSync(process.argv[2], 'utf8'));
const open = (more) => new Redis({ port: 6379, retryStrategy: null, ...options, ...more });

const stranger = open({ password: undefined, enableReadyCheck: false, protocol: 2 });
const refusal = await stranger.get('job').catch((error) => error.message.split(' ')[0]);
stranger.disconnect();

const redis = open({ db: 2 });
// The keys are in different slots, so a sharded database would refuse the script.
const move = "redis.call('LPUSH', KEYS[1], 'job') redis.call('RPOPLPUSH', KEYS[1], KEYS[2])";
await redis.eval(move, 2, 'waiting', 'active');
const job = await redis.lpop('active');
const policy = /maxmemory_policy:(\S+)/.exec(await redis.info('memory'))?.[1];
const [master] = await redis.call('SENTINEL', 'get-master-addr-by-name', 'orlop-db2');
redis.disconnect();
console.log(JSON.stringify({ refusal, job, policy, master }));
