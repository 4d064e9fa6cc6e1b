/** The report as one HTML page. Its charts are inline SVG, so it needs no script and no network. */
import { percentileUs } from './latencies.js';
import {
  COLUMNS,
  cellsOf,
  LatencyAxis,
  labelOf,
  latencyText,
  notesOf,
  type Report,
  type Result,
  withLatencies,
} from './result.js';

const STYLE = `
:root { color-scheme: light dark; --page: #f4f6fa; --card: #fff; --line: #e1e6ee; --muted: #566277 }
@media (prefers-color-scheme: dark) {
  :root { --page: #0d121b; --card: #151c28; --line: #263143; --muted: #9ba8bd }
}
body { max-width: 1000px; margin: 32px auto; padding: 0 16px; background: var(--page);
  font: 15px/1.5 system-ui, sans-serif }
h1, h2, h3, p, figure { margin: 0 } h2 { font-size: 18px } h3 { font-size: 15px }
p, thead { color: var(--muted) } figure p { font-size: 13px }
section { margin-top: 20px; padding: 20px; overflow-x: auto; background: var(--card);
  border: 1px solid var(--line); border-radius: 10px }
table { width: 100%; margin: 8px 0; border-collapse: collapse; font-variant-numeric: tabular-nums }
th, td { padding: 6px 0 6px 16px; text-align: right; white-space: nowrap; font-weight: 400;
  border-bottom: 1px solid var(--line) }
th:first-child { padding-left: 0 } th:nth-child(-n + 2) { text-align: left }
td:nth-child(3) { font-weight: 600 }
.bar { width: 24% } .bar div { height: 12px; background: var(--color) }
i { display: inline-block; width: 10px; height: 10px; margin-right: 8px; border-radius: 50%;
  background: var(--color) }
.legend { display: flex; flex-wrap: wrap; gap: 2px 20px; margin-top: 10px; font-size: 13px }
.figures { display: grid; gap: 24px 32px; margin-top: 16px;
  grid-template-columns: repeat(auto-fit, minmax(min(380px, 100%), 1fr)) }
svg { display: block; width: 100%; margin-top: 8px } line { stroke: var(--line) }
text { fill: var(--muted); font-size: 12px; text-anchor: middle } text.y { text-anchor: end }
rect { fill: var(--color) }
polyline { fill: none; stroke: var(--color); stroke-width: 2; stroke-linejoin: round }`;

const COLORS = [
  '#8a63e8',
  '#d95fb0',
  '#3b6fe8',
  '#2fb4e0',
  '#12a574',
  '#8fb522',
  '#e8910c',
  '#e0524a',
];
/** The percentile axis ends at 99.99 %. */
const NINES = 4;
const POINTS_PER_NINE = 25;

const escapeHtml = (text: string): string =>
  text.replaceAll(/[&<>"]/g, (character) => `&#${character.charCodeAt(0)};`);
const paragraphs = (lines: readonly string[]): string =>
  lines.map((line) => `<p>${escapeHtml(line)}</p>`).join('');
const colorOf = (index: number): string => `style="--color:${COLORS[index % COLORS.length]}"`;
const percentOf = (nines: number): number => 100 - 100 / 10 ** nines;

function verticalRule(x: number, bottom: number, label: string): string {
  const line = `<line x1="${x}" x2="${x}" y1="10" y2="${bottom}"/>`;
  return `${line}<text x="${x}" y="${bottom + 18}">${label}</text>`;
}

function table(results: readonly Result[]): string {
  // The rates of one report can be a thousand times apart.
  const logs = results.map((result) => Math.log10(Math.max(1, result.requestsPerSecond)));
  const low = Math.min(...logs) - 0.5;
  const span = Math.max(...logs) - low;
  const hasBars = results.length > 1;
  const rows = results.map((result, index) => {
    const name = `<th><i></i>${escapeHtml(labelOf(result))}</th>`;
    const width = ((((logs[index] ?? 0) - low) * 100) / span).toFixed(1);
    const bar = hasBars ? `<td class="bar"><div style="width:${width}%"></div></td>` : '<td></td>';
    const cells = cellsOf(result).map((cell) => `<td>${cell}</td>`);
    return `<tr ${colorOf(index)}>${name}${bar}${cells.join('')}</tr>`;
  });
  const head = ['', hasBars ? 'logarithmic' : '', ...COLUMNS]
    .map((column) => `<th>${column}</th>`)
    .join('');
  return `<table><thead><tr>${head}</tr></thead><tbody>${rows.join('\n')}</tbody></table>`;
}

/** The usual chart of HdrHistogram, on which each further nine gets the same width. */
function percentileChart(results: readonly Result[], axis: LatencyAxis): string {
  const x = (nines: number): number => Math.round(60 + (nines / NINES) * 870);
  const y = (us: number): string => (330 - axis.position(us) * 320).toFixed(1);
  const columns = [0, Math.log10(2), 1, 2, 3, NINES].map((nines) =>
    verticalRule(x(nines), 330, `p${Number(percentOf(nines).toFixed(2))}`),
  );
  const rows = axis.ticksUs.map(
    (us) =>
      `<line x1="${x(0)}" x2="${x(NINES)}" y1="${y(us)}" y2="${y(us)}"/>` +
      `<text class="y" x="${x(0) - 8}" y="${y(us)}" dy="4">${latencyText(us)}</text>`,
  );
  const curves = results.map(({ name, latencies }, index) => {
    const points = Array.from({ length: NINES * POINTS_PER_NINE + 1 }, (_, point) => {
      const nines = point / POINTS_PER_NINE;
      return `${x(nines)},${y(percentileUs(latencies, percentOf(nines)))}`;
    });
    const title = `<title>${escapeHtml(name)}</title>`;
    return `<polyline ${colorOf(index)} points="${points.join(' ')}">${title}</polyline>`;
  });
  const legend = results.map(
    ({ name }, index) => `<span ${colorOf(index)}><i></i>${escapeHtml(name)}</span>`,
  );
  return `<div class="legend">${legend.join('')}</div>
<svg viewBox="0 0 960 356" role="img" aria-label="Latency by percentile">
${[...columns, ...rows, ...curves].join('\n')}</svg>`;
}

function histogram(result: Result, index: number, axis: LatencyAxis, width: number): string {
  const bottom = Math.round(width / 5);
  const x = (position: number): number => Math.round(24 + position * (width - 48));
  const rules = axis.ticksUs.map((us) =>
    verticalRule(x(axis.position(us)), bottom, latencyText(us)),
  );
  const count = Math.floor((width - 48) / 6);
  const bars = axis.heights(result.latencies, count).map((share, bucket) => {
    if (share === 0) return '';
    const height = Math.max(2, Math.round(share * (bottom - 10)));
    return `<rect x="${x(bucket / count)}" y="${bottom - height}" width="5" height="${height}"/>`;
  });
  return `<figure ${colorOf(index)}><h3><i></i>${escapeHtml(result.name)}</h3>
${paragraphs([result.description])}
<svg viewBox="0 0 ${width} ${bottom + 24}" role="img" aria-label="Latency histogram">
${[...rules, ...bars].join('')}</svg></figure>`;
}

function charts(results: readonly Result[]): string {
  const axis = new LatencyAxis(results);
  const width = results.length === 1 ? 960 : 464;
  const figures = results.map((result, index) => histogram(result, index, axis, width));
  return `<section><h2>Latency by percentile</h2>${percentileChart(results, axis)}</section>
<section><h2>Latency histograms</h2><div class="figures">${figures.join('\n')}</div></section>`;
}

export function renderPage({ about, results }: Report): string {
  const measured = withLatencies(results);
  return `<!doctype html>
<html lang="en"><head><meta charset="utf-8"><meta name="viewport" content="width=device-width">
<title>Orlop benchmark</title><style>${STYLE}</style></head>
<body><h1>Orlop benchmark</h1>${paragraphs(about)}
<section><h2>Throughput and latency</h2>${table(results)}${paragraphs(notesOf(results))}</section>
${measured.length === 0 ? '' : charts(measured)}
</body></html>
`;
}
