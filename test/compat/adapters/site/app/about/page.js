import { Result } from '../Result.js';

export default function About() {
  if (!process.env.CMS_KEY) throw new Error('only the build has the key of the CMS');
  return <Result data={0} />;
}
