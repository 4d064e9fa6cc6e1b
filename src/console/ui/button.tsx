import type { ReactNode } from 'react';
import { Icon, type IconName } from './icon.tsx';
import { showToast } from './toast.tsx';

export interface ButtonProps {
  readonly icon?: IconName | undefined;
  readonly children?: ReactNode;
  readonly onClick: () => void;
  readonly variant?: 'primary' | 'danger' | 'quiet' | undefined;
  /** The accessible name, if the content does not say enough. */
  readonly label?: string | undefined;
  /** Disables the button. It stays focusable, so that keyboard and touch users get the reason. */
  readonly disabledReason?: string | undefined;
}

export function Button({ icon, children, onClick, variant, label, disabledReason }: ButtonProps) {
  return (
    <button
      type="button"
      className={`button ${variant ?? ''}`}
      aria-label={label}
      aria-disabled={disabledReason !== undefined}
      title={disabledReason ?? label}
      onClick={() => (disabledReason === undefined ? onClick() : showToast(disabledReason))}
    >
      {icon && <Icon name={icon} />}
      {children}
    </button>
  );
}
