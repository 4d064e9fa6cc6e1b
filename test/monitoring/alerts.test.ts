import { describe, expect, it } from 'vitest';
import { SecretFolder } from '../e2e/support/security.js';
import { ALERT_CASES, type AlertCase } from './alertCases.js';
import { ALERT_RULES, RULES_FILE } from './alertRules.js';
import { promtool } from './prometheus.js';

const folder = new SecretFolder();

/** Queries `ALERTS`, because `alert_rule_test` cannot say that an alert never fired. */
function promtoolTestOf(alert: string, { title, series, minute, fires }: AlertCase): object {
  const alerts = `ALERTS{alertname="${alert}",alertstate="firing"}`;
  const selected = fires === undefined ? `max_over_time(${alerts}[1d])` : alerts;
  return {
    name: title,
    interval: '1m',
    input_series: Object.entries(series).map(([name, values]) => ({ series: name, values })),
    promql_expr_test: [
      {
        expr: `sum without (alertname, alertstate, severity) (${selected})`,
        eval_time: `${minute}m`,
        exp_samples: fires === undefined ? [] : [{ labels: `{${fires}}`, value: 1 }],
      },
    ],
  };
}

describe('the alert rules', () => {
  it('pass promtool check rules', () => {
    const output = promtool(['check', 'rules', '--lint-fatal', RULES_FILE]);
    expect(output).toContain(`${ALERT_RULES.length} rules found`);
  });

  it.each(ALERT_RULES)('$alert fires when it should, and only then', (rule) => {
    const cases = ALERT_CASES[rule.alert] ?? [];
    // Evaluating only this rule is several times faster. JSON is YAML too.
    const rules = folder.write(
      'rules.yml',
      JSON.stringify({ groups: [{ name: 'one', rules: [rule] }] }),
    );
    const tests = cases.map((one) => promtoolTestOf(rule.alert, one));
    const file = folder.write('test.yml', JSON.stringify({ rule_files: [rules], tests }));
    expect(promtool(['test', 'rules', file])).toContain('SUCCESS');
  });
});
