/** Uses the cache over WebSocket. The argument is the node's URL. */
import { connect } from 'orlop/client';

const cache = connect(process.argv[2] ?? 'ws://127.0.0.1:7700');

await cache.set('greeting', 'hello', { ttl: '10m', level: 'quorum' });
console.log(await cache.get('greeting'));

// Calls of the same tick are sent in one frame.
console.log(await Promise.all([cache.incr('example:visits'), cache.incr('example:visits')]));

await cache.close();
