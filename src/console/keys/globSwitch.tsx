import { route, setParameters } from '../route.js';
import { useStore } from '../store.js';
import { hasGlobSyntax, patternOf } from './scan.js';

/** The search in the URL, as it was typed and as a pattern. */
export function useSearched() {
  const { parameters } = useStore(route);
  const text = parameters.get('search') ?? '';
  const isGlob = parameters.has('glob');
  return { text, isGlob, pattern: patternOf(text, isGlob) };
}

/** Shown for a search that has two readings. `reset` has the parameters that a search clears. */
export function GlobSwitch({ reset = {} }: { reset?: Record<string, undefined> }) {
  const { text, isGlob } = useSearched();
  if (!hasGlobSyntax(text)) return null;
  const toggle = (): void => setParameters({ ...reset, glob: isGlob ? undefined : 'true' });
  return (
    <label className="row">
      <input type="checkbox" checked={isGlob} onChange={toggle} /> Read ?, [ ] and \ as in a glob
      pattern
    </label>
  );
}
