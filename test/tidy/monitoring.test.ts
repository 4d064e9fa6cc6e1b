import { describe, expect, it } from 'vitest';
import { DASHBOARDS } from '../../deploy/monitoring/grafana/dashboards.js';
import { packageFile } from '../../src/base/packageRoot.js';
import { ALERT_CASES } from '../monitoring/alertCases.js';
import { ALERT_RULES } from '../monitoring/alertRules.js';
import { sourceAt } from './support/sources.js';

const RUNBOOK = 'docs/operating/runbook.md';

describe('every alert', () => {
  const names = ALERT_RULES.map(({ alert }) => alert);

  it('has a case in which it fires, and one in which it does not', () => {
    const covered = Object.entries(ALERT_CASES).filter(
      ([, cases]) => cases.some(({ fires }) => fires) && cases.some(({ fires }) => !fires),
    );
    expect(covered.map(([alert]) => alert)).toEqual(names);
  });

  it('has a runbook entry that states its severity', () => {
    const entries = sourceAt(RUNBOOK).text.matchAll(/^### (\w+)\n\n\*\*(\w+)/gm);
    expect([...entries].map(([, alert, severity]) => [alert, severity?.toLowerCase()])).toEqual(
      ALERT_RULES.map(({ alert, labels }) => [alert, labels.severity]),
    );
  });

  it('links to its entry', () => {
    expect(ALERT_RULES.map(({ annotations }) => annotations.runbook_url)).toEqual(
      names.map((alert) => `${RUNBOOK}#${alert.toLowerCase()}`),
    );
  });
});

// The script runs these tests with --update, which rewrites the files.
it.each(Object.entries(DASHBOARDS))(
  '%s.json is up to date (npm run generate -- dashboards)',
  async (name, dashboard) => {
    const file = packageFile('deploy', 'monitoring', 'grafana', 'dashboards', `${name}.json`);
    await expect(`${JSON.stringify(dashboard, undefined, 2)}\n`).toMatchFileSnapshot(file);
  },
);
