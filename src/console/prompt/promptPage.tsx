/** The Prompt page. Its code is a file of its own, which the browser fetches on the first visit. */
import { useResource } from '../api/resource.js';
import { Page } from '../ui/layout.tsx';
import { Loaded } from '../ui/states.tsx';

const load = () => import('./terminal.tsx');

export function PromptPage() {
  const resource = useResource(load);
  return (
    <Page title="Prompt" subtitle="Redis commands on the whole cluster">
      <Loaded resource={resource}>{({ Terminal }) => <Terminal />}</Loaded>
    </Page>
  );
}
