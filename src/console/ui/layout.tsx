import type { ReactNode } from 'react';

interface SectionProps {
  readonly title: string;
  readonly subtitle?: string | undefined;
  readonly actions?: ReactNode;
  readonly children?: ReactNode;
}

function Heading({ Tag, title, subtitle, actions }: SectionProps & { Tag: 'h1' | 'h2' }) {
  return (
    <header className="heading">
      <div>
        <Tag>{title}</Tag>
        {subtitle && <p>{subtitle}</p>}
      </div>
      {actions && <div className="row">{actions}</div>}
    </header>
  );
}

export function Page({ children, ...heading }: SectionProps) {
  return (
    <>
      <Heading Tag="h1" {...heading} />
      {children}
    </>
  );
}

export function Card({ children, ...heading }: SectionProps) {
  return (
    <section className="card stack" aria-label={heading.title}>
      <Heading Tag="h2" {...heading} />
      {children}
    </section>
  );
}

export type Tone = 'good' | 'info' | 'warn' | 'bad' | 'neutral';

export function Badge(props: { tone?: Tone | undefined; children: string }) {
  return <span className={`badge ${props.tone ?? 'neutral'}`}>{props.children}</span>;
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
