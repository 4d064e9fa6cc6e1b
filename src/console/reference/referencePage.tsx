/** The API page. Its code is a file of its own, which the browser fetches on the first visit. */
import type { OpenApiDocument } from '../../protocol/http/openApi.js';
import { requestJson } from '../api/http.js';
import { useResource } from '../api/resource.js';
import { Page } from '../ui/layout.tsx';
import { Loaded } from '../ui/states.tsx';

const DOCUMENT_PATH = '/openapi.json';

function load(signal: AbortSignal) {
  const document = requestJson<OpenApiDocument>(DOCUMENT_PATH, { signal });
  return Promise.all([import('./reference.tsx'), document]);
}

export function ReferencePage() {
  const resource = useResource(load);
  return (
    <Page
      title="API"
      subtitle="The REST API of this node"
      actions={<a href={DOCUMENT_PATH}>openapi.json</a>}
    >
      <Loaded resource={resource}>{([{ Reference }, api]) => <Reference api={api} />}</Loaded>
    </Page>
  );
}
