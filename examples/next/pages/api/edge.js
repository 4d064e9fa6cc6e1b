// With 'use cache', only the Pages Router has edge routes.
export const config = { runtime: 'edge' };

export default function handler() {
  return new Response(`runtime=${process.env.NEXT_RUNTIME}`);
}
