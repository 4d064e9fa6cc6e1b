import type { ReactNode } from 'react';
import { Button } from '../ui/button.tsx';
import { Notice } from '../ui/states.tsx';
import type { Scan } from './scan.js';

/** Rounded down, so that only a complete scan has 100%. */
export function formatProgress(progress: number): string {
  const percent = Math.floor(100 * progress);
  return percent === 0 && progress > 0 ? 'under 1%' : `${percent}%`;
}

interface ScanStatusProps {
  readonly scan: Scan<unknown>;
  /** Describes the result so far. */
  readonly children: ReactNode;
  readonly resumeLabel?: string;
}

/** The progress of a scan, with a button that stops or continues it. */
export function ScanStatus({ scan, children, resumeLabel = 'Continue' }: ScanStatusProps) {
  const { isRunning, cursor, progress, error } = scan;
  const isDone = cursor === null;
  return (
    <>
      {error !== undefined && <Notice tone="bad">The search failed: {error}</Notice>}
      <div className="scan-status" aria-busy={(isRunning && !isDone) || undefined}>
        <span>
          {children}
          {!isDone && `, ${formatProgress(progress)} scanned`}
        </span>
        {!isDone && isRunning && <progress aria-label="Scan" value={progress} />}
        {!isDone && (
          <Button onClick={isRunning ? scan.stop : scan.resume}>
            {isRunning ? 'Stop' : error === undefined ? resumeLabel : 'Try again'}
          </Button>
        )}
      </div>
    </>
  );
}
