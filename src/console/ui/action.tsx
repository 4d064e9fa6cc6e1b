/** A button that opens a modal dialog, in which the user confirms a change. */
import { type ReactNode, useEffect, useId, useRef, useState } from 'react';
import { messageOf } from '../../base/errors.js';
import { ChangedError } from '../api/http.js';
import { type Denial, useDenial } from '../api/permissions.js';
import { Button, type ButtonProps } from './button.tsx';
import { useSubmit } from './form.tsx';
import { type Outcome, showOutcome } from './outcomes.tsx';
import { Notice } from './states.tsx';
import { showToast } from './toast.tsx';

interface DialogProps {
  readonly title: string;
  /** The text of the button that confirms. */
  readonly confirm: string;
  readonly variant?: ButtonProps['variant'];
  /** Resolves to a passing message, or to one that stays. An error keeps the dialog open. */
  readonly run: (form: FormData) => Promise<string | Outcome> | Promise<void>;
  /** A fixed message, in place of the result of `run`. */
  readonly done?: string;
  /** The label of the checkbox `force`, which is offered once `run` has thrown `ChangedError`. */
  readonly override?: string;
  readonly children: ReactNode;
}

export function Dialog(props: DialogProps & { readonly onClose: () => void }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const titleId = useId();
  const [hasChanged, setChanged] = useState(false);
  useEffect(() => dialog.current?.showModal(), []);
  const { isBusy, error, onSubmit } = useSubmit(async (form) => {
    try {
      const message = await props.run(form);
      if (typeof message === 'object') showOutcome(message);
      else showToast(props.done ?? message ?? '');
      dialog.current?.close();
    } catch (reason) {
      if (reason instanceof ChangedError) setChanged(true);
      // The user may have closed the dialog while the request ran.
      if (!dialog.current?.open)
        showOutcome({ text: `${props.title} failed. ${messageOf(reason)}` });
      throw reason;
    }
  });
  const style = props.variant === 'danger' ? 'destructive' : 'primary';
  return (
    <dialog ref={dialog} aria-labelledby={titleId} onClose={props.onClose}>
      <form className="stack" onSubmit={onSubmit}>
        <h2 id={titleId}>{props.title}</h2>
        {props.children}
        {error && <Notice tone="bad">{error}</Notice>}
        {hasChanged && props.override && (
          <label className="row">
            <input type="checkbox" name="force" /> {props.override}
          </label>
        )}
        <div className="row end">
          <Button onClick={() => dialog.current?.close()}>{isBusy ? 'Close' : 'Cancel'}</Button>
          <button type="submit" className={`button ${style}`} aria-disabled={isBusy}>
            {isBusy ? 'Working…' : props.confirm}
          </button>
        </div>
      </form>
    </dialog>
  );
}

export interface ActionProps
  extends Omit<DialogProps, 'confirm'>,
    Pick<ButtonProps, 'icon' | 'label' | 'disabledReason'> {
  readonly button?: string;
  /** By default the text of `button`. */
  readonly confirm?: string;
  /** The route that the user must be permitted to use. */
  readonly needs: Parameters<Denial>;
  /** The dialog keeps the props that it opened with, so that it acts on what the user saw. */
  readonly isSnapshot?: boolean;
}

export function Action(props: ActionProps) {
  const { icon, button = '', label, variant, confirm = button } = props;
  const [opened, setOpened] = useState<ActionProps>();
  const shown = opened && (props.isSnapshot ? opened : props);
  const disabledReason = useDenial()(...props.needs) ?? props.disabledReason;
  return (
    <>
      <Button {...{ icon, label, variant, disabledReason }} onClick={() => setOpened(props)}>
        {button}
      </Button>
      {shown && <Dialog {...shown} confirm={confirm} onClose={() => setOpened(undefined)} />}
    </>
  );
}
