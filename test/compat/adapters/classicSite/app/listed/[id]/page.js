import { Result } from '../../Result.js';

export const dynamicParams = false;
export const generateStaticParams = () => [{ id: 'listed' }];

export default function Page() {
  return <Result data={0} />;
}
