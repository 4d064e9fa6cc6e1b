import type { ReactNode } from 'react';

interface SectionProps {
  readonly title: string;
  readonly subtitle?: string | undefined;
  readonly actions?: ReactNode;
  readonly children?: ReactNode;
}

export function PageHeader({ title, subtitle, actions }: SectionProps) {
  return (
    <header className="heading">
      <div>
        <h1>{title}</h1>
        <p>{subtitle}</p>
      </div>
      {actions && <div className="row">{actions}</div>}
    </header>
  );
}

export function Card({ title, subtitle, actions, children }: SectionProps) {
  return (
    <section className="card stack" aria-label={title}>
      <header className="heading">
        <div>
          <h2>{title}</h2>
          {subtitle && <p>{subtitle}</p>}
        </div>
        {actions && <div className="row">{actions}</div>}
      </header>
      {children}
    </section>
  );
}

export type Tone = 'good' | 'info' | 'warn' | 'bad' | 'neutral';

export function Badge({
  tone = 'neutral',
  children,
}: {
  tone?: Tone | undefined;
  children: string;
}) {
  return <span className={`badge ${tone}`}>{children}</span>;
}

const PALETTE_SIZE = 8;

/** The name of the CSS variable with the nth color for data. */
export const colorVariable = (index: number): string => `--data-${index % PALETTE_SIZE}`;

export function Swatch({ index }: { index: number }) {
  return <span className="swatch" style={{ background: `var(${colorVariable(index)})` }} />;
}

/** Labelled figures. */
export function Facts({ facts }: { facts: Readonly<Record<string, ReactNode>> }) {
  return (
    <dl className="facts">
      {Object.entries(facts).map(([label, value]) => (
        <div key={label}>
          <dt>{label}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

/** A region that keyboard users can scroll. */
export function Scrollable({ label, children }: { label: string; children: ReactNode }) {
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: WCAG 2.1.1 requires it for scrolling
    <section className="scrollable" aria-label={label} tabIndex={0}>
      {children}
    </section>
  );
}
