/** Grafana's SDK, for files outside this package. Needs `npm run install:tools`. */
export * as common from '@grafana/grafana-foundation-sdk/common';
export * as grafana from '@grafana/grafana-foundation-sdk/dashboard';
export { DataqueryBuilder } from '@grafana/grafana-foundation-sdk/prometheus';
export * as stat from '@grafana/grafana-foundation-sdk/stat';
export * as timeseries from '@grafana/grafana-foundation-sdk/timeseries';
