/** Turns rows of panel descriptions into a Grafana dashboard. */
import { common, DataqueryBuilder, grafana, stat, timeseries } from '../../../tools/grafana.js';

export interface Panel {
  readonly title: string;
  readonly description: string;
  /** The id of a Grafana unit. */
  readonly unit: string;
  /** PromQL by legend. */
  readonly queries: Readonly<Record<string, string>>;
  /** Colors a single value green if it is zero, and otherwise red. */
  readonly isZeroHealthy?: boolean;
}

export interface Layout {
  readonly uid: string;
  readonly title: string;
  /** The labels that the viewer selects. Each narrows the choices for the next. */
  readonly variables: readonly string[];
  /** Single current values, shown in one line at the top. */
  readonly summary: readonly Panel[];
  /** Charts by row title. */
  readonly rows: Readonly<Record<string, readonly Panel[]>>;
}

const DATASOURCE = { type: 'prometheus', uid: '$datasource' };
const GRID_COLUMNS = 24;
const TAG = 'orlop';

function targetsOf({ queries }: Panel): DataqueryBuilder[] {
  return Object.entries(queries).map(([legend, expr], at) =>
    new DataqueryBuilder()
      .refId(String.fromCharCode('A'.charCodeAt(0) + at))
      .datasource(DATASOURCE)
      .expr(expr)
      .legendFormat(legend),
  );
}

function singleValue(panel: Panel): stat.PanelBuilder {
  const steps = [
    { value: null, color: 'green' },
    { value: 1, color: 'red' },
  ];
  const { BigValueColorMode, BigValueGraphMode } = common;
  // An instant query, so that a node that is down shows no value instead of its last one.
  const targets = targetsOf(panel).map((target) => target.instant());
  return new stat.PanelBuilder()
    .targets(targets)
    .height(4)
    .graphMode(BigValueGraphMode.None)
    .colorMode(panel.isZeroHealthy ? BigValueColorMode.Value : BigValueColorMode.None)
    .thresholds(
      new grafana.ThresholdsConfigBuilder().mode(grafana.ThresholdsMode.Absolute).steps(steps),
    )
    .reduceOptions(new common.ReduceDataOptionsBuilder().calcs(['lastNotNull']));
}

function chart(panel: Panel): timeseries.PanelBuilder {
  const legend = new common.VizLegendOptionsBuilder()
    .showLegend(true)
    .displayMode(common.LegendDisplayMode.List)
    .placement(common.LegendPlacement.Bottom);
  return new timeseries.PanelBuilder()
    .targets(targetsOf(panel).map((target) => target.range()))
    .height(8)
    .axisSoftMin(0)
    .fillOpacity(10)
    .legend(legend);
}

function labelVariable(label: string, narrowedBy: readonly string[]): grafana.QueryVariableBuilder {
  const matchers = ['job="orlop"', ...narrowedBy.map((name) => `${name}="$${name}"`)];
  return new grafana.QueryVariableBuilder(label)
    .datasource(DATASOURCE)
    .query(`label_values(up{${matchers.join(',')}}, ${label})`)
    .refresh(grafana.VariableRefresh.OnTimeRangeChanged)
    .sort(grafana.VariableSort.AlphabeticalAsc);
}

export function buildDashboard({
  uid,
  title,
  variables,
  summary,
  rows,
}: Layout): grafana.Dashboard {
  const otherDashboards = new grafana.DashboardLinkBuilder('Orlop')
    .type(grafana.DashboardLinkType.Dashboards)
    .tags([TAG])
    .includeVars(true)
    .keepTime(true);
  const dashboard = new grafana.DashboardBuilder(title)
    .uid(uid)
    .tags([TAG])
    .time({ from: 'now-1h', to: 'now' })
    .refresh('30s')
    .tooltip(grafana.DashboardCursorSync.Crosshair)
    .link(otherDashboards)
    .withVariable(new grafana.DatasourceVariableBuilder('datasource').type('prometheus'));
  for (const [at, label] of variables.entries()) {
    dashboard.withVariable(labelVariable(label, variables.slice(0, at)));
  }
  let lastId = 0;
  const add = (
    builder: stat.PanelBuilder | timeseries.PanelBuilder,
    panel: Panel,
    perLine: number,
  ): void => {
    builder.id(++lastId).title(panel.title).description(panel.description).unit(panel.unit);
    dashboard.withPanel(builder.datasource(DATASOURCE).span(GRID_COLUMNS / perLine));
  };
  for (const panel of summary) add(singleValue(panel), panel, summary.length);
  for (const [name, panels] of Object.entries(rows)) {
    dashboard.withRow(new grafana.RowBuilder(name).id(++lastId));
    for (const panel of panels) add(chart(panel), panel, panels.length % 3 === 0 ? 3 : 2);
  }
  return dashboard.build();
}
