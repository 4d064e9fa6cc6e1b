/** The commands so far with their replies, and the line that is being typed. */
import { type KeyboardEvent, useCallback, useEffect, useRef, useState } from 'react';
import type { CommandDocs } from '../../prompt/commandDocs.js';
import { useResource } from '../api/resource.js';
import { printable } from '../format.js';
import { useStore } from '../store.js';
import { Dialog } from '../ui/action.tsx';
import { Scrollable } from '../ui/layout.tsx';
import { type Entry, type Transcript, transcript } from './transcript.js';

const MAX_SHOWN_LINE_LENGTH = 2000;
const MAX_SHOWN_COMPLETIONS = 12;
const USAGE = 'HELP lists the commands. Tab completes, ↑ recalls, and CLEAR empties the page.';

function Entries({ entries }: { entries: readonly Entry[] }) {
  const log = useRef<HTMLDivElement>(null);
  useEffect(() => {
    if (entries.length > 0) log.current?.scrollIntoView({ block: 'end' });
  }, [entries]);
  return (
    <Scrollable label="Replies">
      <div ref={log} role="log">
        {entries.map(({ id, label, line, output = '…', isError }) => (
          <div key={id} className="exchange">
            <pre className="command">
              <span className="muted">{label}</span>
              {printable(line, MAX_SHOWN_LINE_LENGTH)}
            </pre>
            <pre className={isError ? 'failure' : undefined}>{output}</pre>
          </div>
        ))}
      </div>
    </Scrollable>
  );
}

function hintFor(line: string, docs: CommandDocs | undefined): string {
  if (line === '' || docs === undefined) return USAGE;
  const names = docs.complete(line);
  const list = names.slice(0, MAX_SHOWN_COMPLETIONS).join(', ');
  const completions = names.length > MAX_SHOWN_COMPLETIONS ? `${list}, …` : list;
  return (line.includes(' ') && completions) || (docs.summaryOf(line) ?? completions);
}

/** The longest start that all completions share, and a space if there is only one. */
function completed(line: string, names: readonly string[]): string {
  if (names.length === 1) return `${names[0]} `;
  let shared = names[0] ?? line;
  while (!names.every((name) => name.startsWith(shared))) shared = shared.slice(0, -1);
  return shared;
}

interface CommandLineProps {
  readonly current: Transcript;
  readonly isBusy: boolean;
  readonly onEnter: (line: string) => void;
}

function CommandLine({ current, isBusy, onEnter }: CommandLineProps) {
  const { prompt, history } = current;
  const docs = useResource(useCallback(() => prompt.docs(), [prompt])).data;
  const [draft, setDraft] = useState('');
  /** The position in the history, or -1 for the draft. */
  const [recalled, setRecalled] = useState(-1);
  const line = history[recalled] ?? draft;
  const input = useRef<HTMLInputElement>(null);
  useEffect(() => input.current?.focus(), []);
  const type = (text: string): void => {
    setDraft(text);
    setRecalled(-1);
  };
  const onKeyDown = (event: KeyboardEvent): void => {
    const isTab = event.key === 'Tab' && !event.shiftKey && line !== '';
    const longer = isTab ? completed(line, docs?.complete(line) ?? []) : line;
    if (event.key === 'ArrowUp') setRecalled(Math.min(recalled + 1, history.length - 1));
    else if (event.key === 'ArrowDown') setRecalled(Math.max(recalled - 1, -1));
    // With nothing to add, Tab moves the focus as usual.
    else if (longer !== line) type(longer);
    else return;
    event.preventDefault();
  };
  return (
    <form
      className="field"
      onSubmit={(event) => {
        event.preventDefault();
        if (isBusy || line.trim() === '') return;
        onEnter(line);
        type('');
      }}
    >
      <div className="row search">
        <code className="muted">{prompt.label}</code>
        <input
          ref={input}
          aria-label="Command"
          aria-describedby="command-hint"
          autoComplete="off"
          autoCapitalize="off"
          spellCheck={false}
          value={line}
          onChange={(event) => type(event.target.value)}
          onKeyDown={onKeyDown}
        />
        <button type="submit" className="button primary" aria-disabled={isBusy}>
          Run
        </button>
      </div>
      <small id="command-hint">{hintFor(line, docs)}</small>
    </form>
  );
}

export function Terminal() {
  const current = useStore(transcript);
  const entries = useStore(current.entries);
  const [unconfirmed, setUnconfirmed] = useState<{ line: string; question: string }>();
  const onEnter = (line: string): void => {
    const question = current.questionFor(line);
    if (question === undefined) void current.run(line);
    else setUnconfirmed({ line, question });
  };
  const isBusy = entries.some(({ output }) => output === undefined);
  return (
    <section className="card stack terminal" aria-label="Prompt">
      <Entries entries={entries} />
      <CommandLine current={current} isBusy={isBusy} onEnter={onEnter} />
      {unconfirmed && (
        <Dialog
          title={unconfirmed.question}
          confirm="Delete"
          variant="danger"
          run={() => current.run(unconfirmed.line)}
          onClose={() => setUnconfirmed(undefined)}
        >
          <p>They are deleted on all nodes. This cannot be undone. Strong keys stay.</p>
        </Dialog>
      )}
    </section>
  );
}
