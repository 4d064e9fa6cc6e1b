import { fetched } from '../../data.js';
import { Result } from '../../Result.js';

export const generateStaticParams = () => [{ id: 'tea' }];

export default async function Product({ params }) {
  const name = decodeURIComponent((await params).id);
  return <Result data={await fetched(name)} />;
}
