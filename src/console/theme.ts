/** The color theme follows the system until the user chooses one. */
import { Store } from './store.js';

type Theme = 'light' | 'dark';

const STORAGE_KEY = 'orlop-theme';
const prefersDark = matchMedia('(prefers-color-scheme: dark)');

export const theme = new Store<Theme>('light');

function applyTheme(): void {
  const chosen = localStorage.getItem(STORAGE_KEY);
  const value = (chosen === null ? prefersDark.matches : chosen === 'dark') ? 'dark' : 'light';
  document.documentElement.dataset.theme = value;
  theme.set(value);
}

export function toggleTheme(): void {
  localStorage.setItem(STORAGE_KEY, theme.get() === 'dark' ? 'light' : 'dark');
  applyTheme();
}

prefersDark.addEventListener('change', applyTheme);
applyTheme();
