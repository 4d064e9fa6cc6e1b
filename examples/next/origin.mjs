// Stands in for a database: it answers each request with a higher number.
import { createServer } from 'node:http';

let count = 0;
createServer((_request, response) => response.end(`${++count}`)).listen(4000, '127.0.0.1');
