/** Outlines on a grid of 24 by 24. */
const PATHS = {
  overview: 'M3 13h4l3-8 4 14 3-6h4',
  cluster: 'M4 4h16v6H4zM4 14h16v6H4zM8 7h.01M8 17h.01',
  keys: 'M11 12a4 4 0 1 1-8 0 4 4 0 0 1 8 0h10v4M17 12v3',
  strong: 'M12 3l8 3v6c0 4.5-3.5 7.5-8 9-4.5-1.5-8-4.5-8-9V6zM9 12l2 2 4-4',
  prompt: 'M5 7l5 5-5 5M12 18h7',
  diagnostics: 'M17 10a7 7 0 1 1-14 0 7 7 0 0 1 14 0M15 15l6 6M7.5 12v-2M12.5 12V8',
  settings: 'M4 7h9M17 7h3M13 5h4v4h-4zM4 17h3M11 17h9M7 15h4v4H7z',
  api: 'M8 7l-5 5 5 5M16 7l5 5-5 5M13.5 5l-3 14',
  light:
    'M16 12a4 4 0 1 1-8 0 4 4 0 0 1 8 0M12 2v2M12 20v2M2 12h2M20 12h2' +
    'M5 5l1.5 1.5M19 5l-1.5 1.5M5 19l1.5-1.5M19 19l-1.5-1.5',
  dark: 'M20 14A8.3 8.3 0 1 1 10 4a7 7 0 0 0 10 10',
  logout: 'M10 4H5v16h5M10 12h11M17 8l4 4-4 4',
  expand: 'M9 6l6 6-6 6',
  list: 'M4 6h16M4 12h16M4 18h16',
  edit: 'M4 20h4L20 8l-4-4L4 16zM13 7l4 4',
  remove: 'M4 7h16M9 7V4h6v3M6 7l1 13h10l1-13',
  check: 'M5 13l4 4L19 7',
  alert: 'M12 3l10 18H2zM12 10v5M12 18h.01',
  lock: 'M5 11h14v10H5zM8 11V7a4 4 0 0 1 8 0v4',
  empty: 'M3 13l3-8h12l3 8v6H3zM3 13h5l2 3h4l2-3h5',
  add: 'M12 5v14M5 12h14',
  refresh: 'M20 13a8 8 0 1 1-2-6.5L20 9M20 4v5h-5',
} as const;

export type IconName = keyof typeof PATHS;

export function Icon({ name }: { name: IconName }) {
  return (
    <svg className="icon" viewBox="0 0 24 24" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}
