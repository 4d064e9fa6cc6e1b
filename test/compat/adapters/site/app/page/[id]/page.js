import { load } from '../../origin.js';

export const generateStaticParams = () => [];

export default async function Page({ params }) {
  const { id } = await params;
  return <p>{`data=${await load(id)} render=${crypto.randomUUID()}`}</p>;
}
