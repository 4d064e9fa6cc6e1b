const cached = (name, swr) =>
  defineCachedFunction(() => crypto.randomUUID(), { name, swr, maxAge: 3600, getKey: () => 'key' });
const functions = { renewed: cached('renewed', true), expiring: cached('expiring', false) };

export default defineEventHandler((event) => functions[getRouterParam(event, 'name')]());
