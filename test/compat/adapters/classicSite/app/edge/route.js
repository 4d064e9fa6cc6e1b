import { revalidateTag } from 'next/cache';

export const runtime = 'edge';

export async function POST(request) {
  revalidateTag((await request.json()).tag, { expire: 0 });
  return new Response();
}
