/** A short message at the edge of the window, which screen readers announce. */
import { systemTimers, type Timer } from '../../base/timers.js';
import { Store, useStore } from '../store.js';

const VISIBLE_MS = 8000;

const message = new Store('');
let timer: Timer | undefined;

export function showToast(text: string): void {
  timer?.cancel();
  message.set(text);
  timer = systemTimers.after(VISIBLE_MS, () => message.set(''));
}

addEventListener('hashchange', () => message.set(''));

export function Toast() {
  const text = useStore(message);
  return <div role="status">{text && <p className="toast">{text}</p>}</div>;
}
