/** A button that opens a modal dialog, in which the user confirms a change. */
import { type ReactNode, useEffect, useId, useRef, useState } from 'react';
import { type Denial, useDenial } from '../api/permissions.js';
import { Button, type ButtonProps } from './button.tsx';
import { useSubmit } from './form.tsx';
import { Notice } from './states.tsx';
import { showToast } from './toast.tsx';

interface DialogProps {
  readonly title: string;
  /** The text of the button that confirms. */
  readonly confirm: string;
  readonly variant?: ButtonProps['variant'];
  /** Resolves to a message for the user. An error keeps the dialog open. */
  readonly run: (form: FormData) => Promise<string> | Promise<void>;
  /** A fixed message, in place of the result of `run`. */
  readonly done?: string;
  readonly children: ReactNode;
}

export function Dialog(props: DialogProps & { readonly onClose: () => void }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const titleId = useId();
  useEffect(() => dialog.current?.showModal(), []);
  const { isBusy, error, onSubmit } = useSubmit(async (form) => {
    try {
      const message = await props.run(form);
      showToast(props.done ?? message ?? '');
      dialog.current?.close();
    } catch (reason) {
      // The user may have closed the dialog while the request ran.
      if (!dialog.current?.open) showToast(`${props.title} failed. ${String(reason)}`);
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

interface ActionProps
  extends Omit<DialogProps, 'confirm'>,
    Pick<ButtonProps, 'icon' | 'label' | 'disabledReason'> {
  readonly button?: string;
  /** By default the text of `button`. */
  readonly confirm?: string;
  /** The route that the user must be permitted to use. */
  readonly needs: Parameters<Denial>;
}

export function Action(props: ActionProps) {
  const { icon, button = '', label, variant, confirm = button } = props;
  const [isOpen, setOpen] = useState(false);
  const disabledReason = useDenial()(...props.needs) ?? props.disabledReason;
  return (
    <>
      <Button {...{ icon, label, variant, disabledReason }} onClick={() => setOpen(true)}>
        {button}
      </Button>
      {isOpen && <Dialog {...props} confirm={confirm} onClose={() => setOpen(false)} />}
    </>
  );
}
