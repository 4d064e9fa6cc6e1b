import {
  type ComponentProps,
  type SyntheticEvent,
  useEffect,
  useId,
  useRef,
  useState,
} from 'react';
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

type TextAreaProps = ComponentProps<'textarea'> & { readonly label: string };

/** `className` and `children` are those of the surrounding field. */
export function TextArea({ label, className = '', children, ...textarea }: TextAreaProps) {
  const id = useId();
  return (
    <div className={`field ${className}`}>
      <label htmlFor={id}>{label}</label>
      <textarea id={id} spellCheck={false} {...textarea} />
      {children}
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

type SelectProps<T> = ChoiceProps<T> & { readonly nameOf: (option: T) => string };

export function Select<T extends string | number>(props: SelectProps<T>) {
  const { label, options, value, onChange, nameOf } = props;
  return (
    <select
      aria-label={label}
      value={value}
      onChange={({ target }) => onChange(options[target.selectedIndex] as T)}
    >
      {options.map((option) => (
        <option key={option} value={option}>
          {nameOf(option)}
        </option>
      ))}
    </select>
  );
}

interface NodeSelectProps {
  readonly nodes: readonly string[];
  /** Empty for all nodes. */
  readonly value: string;
  readonly onChange: (node: string) => void;
}

export function NodeSelect({ nodes, value, onChange }: NodeSelectProps) {
  const options = [...new Set(['', ...nodes, value])].sort();
  const nameOf = (node: string): string => node || 'All nodes';
  return (
    <Select label="Node" options={options} nameOf={nameOf} value={value} onChange={onChange} />
  );
}

type FilterProps = { label?: string; placeholder?: string; onChange: (text: string) => void };

export function Filter({ label = 'Filter', placeholder = label, onChange }: FilterProps) {
  return (
    <input
      type="search"
      aria-label={label}
      placeholder={placeholder}
      onChange={({ target }) => onChange(target.value)}
    />
  );
}

interface SearchFormProps extends ComponentProps<'input'> {
  /** The text of the button that submits. */
  readonly verb?: string;
  /** The text of the current search, which Back and a reload put into the field. */
  readonly searched?: string;
  readonly onSearch: (text: string) => void;
}

/** `children` follow the button. */
export function SearchForm(props: SearchFormProps) {
  const { verb = 'Search', searched, onSearch, children, ...input } = props;
  const field = useRef<HTMLInputElement>(null);
  useEffect(() => {
    if (field.current && searched !== undefined) field.current.value = searched;
  }, [searched]);
  return (
    <form
      className="row search"
      onSubmit={(event) => {
        event.preventDefault();
        onSearch(textOf(new FormData(event.currentTarget), 'search'));
      }}
    >
      <input
        ref={field}
        type="search"
        name="search"
        autoCapitalize="off"
        spellCheck={false}
        {...input}
      />
      <button type="submit" className="button">
        {verb}
      </button>
      {children}
    </form>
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
