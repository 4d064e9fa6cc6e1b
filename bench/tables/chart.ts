/**
 * Draws the peer comparison as an SVG bar chart of throughput, one panel per pipeline depth.
 *
 * All panels share one linear axis that starts at zero. The background is transparent and the
 * colors are mid-tones, so one file is readable on light and dark pages. A media query would follow
 * the operating system's theme, which need not be the page's.
 */
import { type Row, rateText } from '../lib/report.js';
import { PIPELINED } from '../server/scenarios.js';
import type { Published } from './published.js';

const WIDTH = 720;
const BAR_X = 160;
/** Leaves space for the label after the longest bar. */
const BAR_WIDTH_MAX = 370;
const BAR_HEIGHT = 16;
const LINE_HEIGHT = 22;
const PANEL_GAP = 14;
const TEXT_COLOR = '#737d88';
const ORLOP_COLOR = '#2f81f7';
const PEER_COLOR = '#9aa4af';
const TITLE = 'GET throughput and server CPU time per request';

function text(x: number, y: number, content: string, attributes = ''): string {
  const escaped = content.replaceAll('&', '&amp;').replaceAll('<', '&lt;');
  return `<text x="${x}" y="${y}"${attributes}>${escaped}</text>`;
}

function bar(row: Row, y: number, maxRate: number): string[] {
  const width = Math.max(1, Math.round((row.opsPerSecond / maxRate) * BAR_WIDTH_MAX));
  const fill = row.system === 'orlop' ? ORLOP_COLOR : PEER_COLOR;
  const cpu = row.cpuUsPerOp === null ? '' : ` · ${row.cpuUsPerOp.toFixed(2)} µs CPU`;
  const box = `x="${BAR_X}" y="${y - BAR_HEIGHT + 3}" width="${width}" height="${BAR_HEIGHT}"`;
  return [
    text(BAR_X - 10, y, row.server ?? row.system, ' text-anchor="end"'),
    `<rect ${box} rx="2" fill="${fill}"/>`,
    text(BAR_X + width + 8, y, `${rateText(row.opsPerSecond)}${cpu}`),
  ];
}

/** Returns the SVG document for the published results of the `peers` benchmark. */
export function drawPeersChart({ about, rows }: Published<Row>): string {
  const ordered = [...rows].sort(
    (a, b) => Number(b.system === 'orlop') - Number(a.system === 'orlop'),
  );
  const panels = PIPELINED.map(({ name, depth }) => ({
    title: depth === 1 ? 'No pipelining' : `Pipeline depth ${depth}`,
    bars: ordered.filter(({ scenario }) => scenario === `load ${name}`),
  }));
  const maxRate = Math.max(...panels.flatMap(({ bars }) => bars.map((row) => row.opsPerSecond)));
  let y = LINE_HEIGHT;
  const elements = [text(0, y, TITLE, ' font-size="16" font-weight="600"')];
  for (const { title, bars } of panels) {
    y += PANEL_GAP + LINE_HEIGHT;
    elements.push(text(0, y, title, ' font-weight="600"'));
    for (const row of bars) {
      y += LINE_HEIGHT;
      elements.push(...bar(row, y, maxRate));
    }
  }
  y += PANEL_GAP + LINE_HEIGHT;
  const machine = `${about.cores} × ${about.cpu}, ${about.takenAt.slice(0, 10)}`;
  const note = `16 B keys, 100 B values, load generator on the same host. ${machine}.`;
  elements.push(text(0, y, note, ' font-size="12"'));
  const height = y + PANEL_GAP;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${WIDTH}" height="${height}" role="img"`,
    `  viewBox="0 0 ${WIDTH} ${height}" fill="${TEXT_COLOR}" font-size="14"`,
    `  font-family="system-ui, 'Segoe UI', Helvetica, Arial, sans-serif">`,
    `  <title>${TITLE}</title>`,
    ...elements.map((element) => `  ${element}`),
    '</svg>\n',
  ].join('\n');
}
