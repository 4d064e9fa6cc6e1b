import { type ComponentProps, type SyntheticEvent, useId, useState } from 'react';
import { messageOf } from '../../base/errors.js';

type FieldProps = ComponentProps<'input'> & { readonly label: string; readonly hint?: string };

export function Field({ label, hint, ...input }: FieldProps) {
  const id = useId();
  return (
    <div className="field">
      <label htmlFor={id}>{label}</label>
      <input
        id={id}
        aria-describedby={hint && `${id}-hint`}
        autoComplete="off"
        autoCapitalize="off"
        spellCheck={false}
        {...input}
      />
      {hint && <small id={`${id}-hint`}>{hint}</small>}
    </div>
  );
}

interface ChoiceProps<T> {
  readonly label: string;
  readonly options: readonly T[];
  readonly value: T;
  readonly onChange: (value: T) => void;
}

/** Radio buttons that look like one segmented control. */
export function Choice<T extends string>({ label, options, value, onChange }: ChoiceProps<T>) {
  const name = useId();
  return (
    <fieldset className="choice" aria-label={label}>
      {options.map((option) => (
        <label key={option}>
          <input
            type="radio"
            name={name}
            checked={option === value}
            onChange={() => onChange(option)}
          />
          {option}
        </label>
      ))}
    </fieldset>
  );
}

interface NodeSelectProps {
  readonly nodes: readonly string[];
  /** Empty for all nodes. */
  readonly value: string;
  readonly onChange: (node: string) => void;
}

export function NodeSelect({ nodes, value, onChange }: NodeSelectProps) {
  const names = [...new Set([...nodes, value])].filter(Boolean).sort();
  return (
    <select aria-label="Node" value={value} onChange={(event) => onChange(event.target.value)}>
      <option value="">All nodes</option>
      {names.map((name) => (
        <option key={name}>{name}</option>
      ))}
    </select>
  );
}

export const textOf = (form: FormData, name: string): string => String(form.get(name) ?? '');

/** Runs `submit` for a form, one call at a time, and keeps the message of its error. */
export function useSubmit(submit: (form: FormData) => Promise<void>) {
  const [isBusy, setBusy] = useState(false);
  const [error, setError] = useState('');
  const onSubmit = async (event: SyntheticEvent<HTMLFormElement>): Promise<void> => {
    event.preventDefault();
    if (isBusy) return;
    setBusy(true);
    setError('');
    try {
      await submit(new FormData(event.currentTarget));
    } catch (reason) {
      setError(messageOf(reason));
    }
    setBusy(false);
  };
  return { isBusy, error, onSubmit };
}
