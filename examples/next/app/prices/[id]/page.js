import { updateTag } from 'next/cache';
import { cached } from '../../data.js';
import { Result } from '../../Result.js';

export const generateStaticParams = () => [{ id: 'tea' }];

async function update(form) {
  'use server';
  updateTag(form.get('tag'));
}

export default async function Price({ params }) {
  const name = decodeURIComponent((await params).id);
  return (
    <form action={update}>
      <Result data={await cached(name)} />
      <button type="submit" name="tag" value={name}>
        Update
      </button>
    </form>
  );
}
