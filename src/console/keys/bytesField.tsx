/** The editor of a value or an element. Its switch shows the same bytes in another format. */
import { type KeyboardEvent, useState } from 'react';
import { messageOf } from '../../base/errors.js';
import { Choice, TextArea, textOf } from '../ui/form.tsx';
import { Notice } from '../ui/states.tsx';
import { convertDraft, type Draft, draftOf, type Format } from './encoding.js';

interface BytesFieldProps {
  readonly label: string;
  readonly name: string;
  readonly rows: number;
  /** In a name, Enter submits the form as in any single line. Shift+Enter breaks the line. */
  readonly isName?: boolean;
  readonly formats?: readonly Format[];
  readonly initial?: Uint8Array | undefined;
  readonly initialFormat?: Format;
}

function submitOnEnter(event: KeyboardEvent<HTMLTextAreaElement>): void {
  if (event.key !== 'Enter' || event.shiftKey || event.nativeEvent.isComposing) return;
  event.preventDefault();
  event.currentTarget.form?.requestSubmit();
}

export function BytesField(props: BytesFieldProps) {
  const { label, name, rows, formats = ['Text', 'Hex'], initial = new Uint8Array(0) } = props;
  const [draft, setDraft] = useState(() => draftOf(initial, props.initialFormat));
  const [problem, setProblem] = useState('');
  const show = (next: () => Draft): void => {
    try {
      setDraft(next());
      setProblem('');
    } catch (error) {
      setProblem(messageOf(error));
    }
  };
  return (
    <>
      <TextArea
        {...{ label, name, rows }}
        className="bytes-field"
        value={draft.text}
        onKeyDown={props.isName ? submitOnEnter : undefined}
        onChange={({ target }) => show(() => ({ ...draft, text: target.value }))}
      >
        <Choice
          label={`${label} as`}
          options={formats}
          value={draft.format}
          onChange={(format) => show(() => convertDraft(draft, format))}
        />
        <input type="hidden" name={`${name}-format`} value={draft.format} />
      </TextArea>
      {problem && <Notice tone="bad">{problem}</Notice>}
    </>
  );
}

/** The content of the `BytesField` with this name. */
export function draftIn(form: FormData, name: string): Draft {
  return { format: textOf(form, `${name}-format`) as Format, text: textOf(form, name) };
}
