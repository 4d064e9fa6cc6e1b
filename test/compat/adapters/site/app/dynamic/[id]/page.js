import { load } from '../../origin.js';

export default async function Page({ searchParams }) {
  const { name } = await searchParams;
  return <p>{`data=${await load(name)} render=${crypto.randomUUID()}`}</p>;
}
