import { Suspense } from 'react';
import { cached, fetched, remote } from '../../data.js';
import { Result } from '../../Result.js';

async function Live({ searchParams }) {
  const { source, name = 'tea' } = await searchParams;
  const read = source === 'fetched' ? fetched : source === 'remote' ? remote : cached;
  return <Result data={await read(name)} />;
}

export default function Page({ searchParams }) {
  return (
    <Suspense fallback={<p>Loading</p>}>
      <Live searchParams={searchParams} />
    </Suspense>
  );
}
