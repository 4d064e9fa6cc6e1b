import { cached } from '../data.js';

export const revalidate = 3600;

export async function GET() {
  return new Response(`data=${await cached('route')} render=${performance.now()}`);
}
