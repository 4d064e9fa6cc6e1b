/** Uses the cache over REST. The argument is the node's URL; ORLOP_TOKEN is optional. */
const url = process.argv[2] ?? 'http://127.0.0.1:7700';
const token = process.env.ORLOP_TOKEN;

async function send(method: string, path: string, type?: string, body?: string): Promise<string> {
  const headers = new Headers(type ? { 'content-type': type } : {});
  if (token) headers.set('authorization', `Bearer ${token}`);
  const response = await fetch(url + path, { method, headers, body: body ?? null });
  const text = await response.text();
  if (response.ok) return text;
  const { code, detail } = JSON.parse(text);
  throw new Error(`${code}: ${detail}`);
}

async function post(path: string, body: object) {
  return JSON.parse(await send('POST', path, 'application/json', JSON.stringify(body)));
}

await send('PUT', '/v1/keys/greeting?ttl=10m', 'text/plain', 'hello');
console.log(await send('GET', '/v1/keys/greeting'));

// A counter has 64 bits, so it is a string in JSON.
console.log((await post('/v1/counters/visits', { delta: 2 })).value);

const user = { key: 'user:1', value: { encoding: 'json', data: { name: 'Ada' } } };
await post('/v1/batch/set', { items: [user] });
const { results } = await post('/v1/batch/get', { items: [{ key: 'user:1' }, { key: 'user:2' }] });
console.log(results[0].value.data.name, results[1].code);

export {};
