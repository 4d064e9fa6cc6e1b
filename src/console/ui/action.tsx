/** A button that opens a modal dialog, in which the user confirms a change. */
import { type ReactNode, useEffect, useId, useRef, useState } from 'react';
import { Button, type ButtonProps } from './button.tsx';
import { useSubmit } from './form.tsx';
import { Icon, type IconName } from './icon.tsx';
import { Notice } from './states.tsx';
import { showToast } from './toast.tsx';

interface DialogProps {
  readonly title: string;
  /** The text of the button that confirms. */
  readonly confirm: string;
  readonly variant?: ButtonProps['variant'];
  /** Resolves to a message for the user. An error keeps the dialog open. */
  readonly run: (form: FormData) => Promise<string>;
  readonly children: ReactNode;
}

export function Dialog(props: DialogProps & { readonly onClose: () => void }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const titleId = useId();
  useEffect(() => dialog.current?.showModal(), []);
  const { isBusy, error, onSubmit } = useSubmit(async (form) => {
    try {
      showToast(await props.run(form));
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

type ActionProps = DialogProps &
  Pick<ButtonProps, 'label' | 'disabledReason'> & {
    readonly icon?: IconName;
    readonly button?: string;
  };

export function Action({ icon, button, label, disabledReason, ...dialog }: ActionProps) {
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <Button
        variant={dialog.variant}
        label={label}
        disabledReason={disabledReason}
        onClick={() => setOpen(true)}
      >
        {icon && <Icon name={icon} />}
        {button}
      </Button>
      {isOpen && <Dialog {...dialog} onClose={() => setOpen(false)} />}
    </>
  );
}
