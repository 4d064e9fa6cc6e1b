/** The commands so far with their replies, and the line that is being typed. */
import {
  type KeyboardEvent,
  type SyntheticEvent,
  useCallback,
  useEffect,
  useRef,
  useState,
} from 'react';
import { isDatabase } from '../../base/databases.js';
import type { CommandDocs } from '../../prompt/commandDocs.js';
import { useResource } from '../api/resource.js';
import { printable } from '../format.js';
import { route, setParameters } from '../route.js';
import { useStore } from '../store.js';
import { Dialog } from '../ui/action.tsx';
import { Scrollable } from '../ui/layout.tsx';
import { type Entry, type Transcript, transcript } from './transcript.js';

const MAX_SHOWN_LINE_LENGTH = 2000;
const MAX_SHOWN_COMPLETIONS = 12;
const MAX_ROWS = 8;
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
  if (line.includes('\n')) return 'Each line is a command. They run in order, until one fails.';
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
  readonly draft: string;
  readonly setDraft: (text: string) => void;
  readonly onEnter: (lines: string) => void;
}

/** A text area, because an input would join pasted lines into one command. */
function CommandLine({ current, isBusy, draft, setDraft, onEnter }: CommandLineProps) {
  const { prompt, history } = current;
  const docs = useResource(useCallback(() => prompt.docs(), [prompt])).data;
  /** The position in the history, or -1 for the draft. */
  const [recalled, setRecalled] = useState(-1);
  const line = history[recalled] ?? draft;
  const input = useRef<HTMLTextAreaElement>(null);
  useEffect(() => input.current?.focus(), []);
  const type = (text: string): void => {
    setDraft(text);
    setRecalled(-1);
  };
  const submit = (event: SyntheticEvent): void => {
    event.preventDefault();
    if (isBusy || line.trim() === '') return;
    type('');
    onEnter(line);
  };
  const rows = line.split('\n').length;
  const onKeyDown = (event: KeyboardEvent): void => {
    if (event.nativeEvent.isComposing) return;
    if (event.key === 'Enter' && !event.shiftKey) submit(event);
    if (rows > 1) return;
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
    <form className="field" onSubmit={submit}>
      <div className="row search">
        <code className="muted">{prompt.label}</code>
        <textarea
          rows={Math.min(rows, MAX_ROWS)}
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

/** Keeps the prompt's database and that of the URL the same. */
function useDatabaseInUrl({ prompt }: Transcript): void {
  const { parameters, database } = useStore(route);
  const linked = parameters.has('database') && isDatabase(database) ? database : undefined;
  const seen = useRef<number>(undefined);
  // Before the label is rendered, so that it never shows another database than a command would use.
  if (linked !== undefined && linked !== seen.current) prompt.select(linked);
  seen.current = linked;
  const selected = prompt.database;
  useEffect(() => {
    if (selected !== (linked ?? 0)) setParameters({ database: `${selected}` }, 'replace');
  }, [selected, linked]);
}

export function Terminal() {
  const current = useStore(transcript);
  const entries = useStore(current.entries);
  useDatabaseInUrl(current);
  const [draft, setDraft] = useState('');
  const [isRunning, setRunning] = useState(false);
  const [asked, setAsked] = useState<{ question: string; answer: (isYes: boolean) => void }>();
  const isConfirmed = useRef(false);
  const mayRun = (line: string): boolean | Promise<boolean> => {
    const question = current.questionFor(line);
    return question === undefined || new Promise((answer) => setAsked({ question, answer }));
  };
  // A line may rely on the one before it, such as a SELECT, so the rest waits after a failure.
  const onEnter = async (text: string): Promise<void> => {
    const lines = text.split('\n').filter((line) => line.trim() !== '');
    setRunning(true);
    for (let line = lines.shift(); line !== undefined; line = lines.shift())
      if (!((await mayRun(line)) && (await current.run(line)))) break;
    setDraft((typed) => [...lines, typed].filter(Boolean).join('\n'));
    setRunning(false);
  };
  const isBusy = isRunning || entries.some(({ output }) => output === undefined);
  return (
    <section className="card stack terminal" aria-label="Prompt">
      <Entries entries={entries} />
      <CommandLine {...{ current, isBusy, draft, setDraft, onEnter }} />
      {asked && (
        <Dialog
          title={asked.question}
          confirm="Delete"
          variant="danger"
          run={async () => {
            isConfirmed.current = true;
          }}
          onClose={() => {
            setAsked(undefined);
            asked.answer(isConfirmed.current);
            isConfirmed.current = false;
          }}
        >
          <p>They are deleted on all nodes. This cannot be undone. Strong keys stay.</p>
        </Dialog>
      )}
    </section>
  );
}
