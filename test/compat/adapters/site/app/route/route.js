export const revalidate = 3600;

export const GET = () => new Response(`data=0 render=${crypto.randomUUID()}`);
