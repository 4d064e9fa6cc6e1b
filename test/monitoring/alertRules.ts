/** Reads the alert rules of deploy/monitoring. */
import { readFileSync } from 'node:fs';
import { parse } from 'yaml';
import { packageFile } from '../../src/base/packageRoot.js';

export interface AlertRule {
  readonly alert: string;
  readonly expr: string;
  readonly labels: { readonly severity: string };
  readonly annotations: { readonly runbook_url: string };
}

export const PROMETHEUS_FOLDER = packageFile('deploy', 'monitoring', 'prometheus');
export const RULES_FILE = `${PROMETHEUS_FOLDER}/orlop/alerts.yml`;

const { groups } = parse(readFileSync(RULES_FILE, 'utf8')) as { groups: { rules: AlertRule[] }[] };
export const ALERT_RULES = groups.flatMap(({ rules }) => rules);
