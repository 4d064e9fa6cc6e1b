import { once } from 'node:events';
import { createServer } from 'node:http';
import { connect } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { seededRandom } from '../../../../../src/base/random.js';
import { RequestBody } from '../../../../../src/server/http/requestBody.js';
import { PackedRequest } from '../../../../../src/server/listeners/node/packedRequest.js';
import { listenInTest } from '../../../../support/listen.js';
import { seed } from '../../../../support/seed.js';

test(`a body in tiny chunks takes few objects, however it is paused (seed ${seed})`, async () => {
  const random = seededRandom(seed);
  const digits = Array.from({ length: 50_000 }, () => random.below(10));
  const server = createServer({ IncomingMessage: PackedRequest });
  const socket = connect(await listenInTest(server), '127.0.0.1');
  onTestFinished(() => void socket.destroy());
  socket.write('PUT / HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\n');
  socket.write(`${digits.map((digit) => `1\r\n${digit}\r\n`).join('')}0\r\n\r\n`);
  const [request] = (await once(server, 'request')) as [PackedRequest];
  const body = new RequestBody(true);
  const collected = new Promise<Uint8Array | undefined>((done) => body.collect(1e6, done));
  let chunks = 0;
  request.on('data', (chunk: Buffer) => {
    chunks++;
    body.push(chunk, false);
    if (random.below(4) === 0) return;
    request.pause();
    setTimeout(() => request.resume(), random.below(3));
  });
  await once(request, 'end');
  expect(body.memoryBytes / digits.length).toSatisfy((ratio: number) => ratio >= 1 && ratio <= 2);
  body.push(new Uint8Array(0), true);
  expect(String(await collected)).toBe(digits.join(''));
  expect(chunks).toBeLessThan(500);
});
