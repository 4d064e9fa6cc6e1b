import { cached } from '../data.js';

export async function GET() {
  return new Response(`data=${await cached('route')} render=${performance.now()}`);
}
