/** A time series chart. Its legend has the values under the pointer, or else the latest ones. */
import { useEffect, useMemo, useRef, useState } from 'react';
import uPlot from 'uplot';
import { formatTime } from '../format.js';
import { useStore } from '../store.js';
import { theme } from '../theme.js';
import { colorVariable, Swatch } from '../ui/layout.tsx';
import type { ChartSpec } from './chartSpecs.js';
import type { Point } from './history.js';
import type { Measure } from './measures.js';

const HEIGHT_PX = 160;
const MIN_SPAN_MS = 30_000;
const POWERS_OF_TWO = Array.from({ length: 50 }, (_, exponent) => 2 ** exponent);
const TIME_STEPS_MS = [5, 10, 15, 30, 60, 120, 300, 600].map((seconds) => seconds * 1000);

function optionsOf(spec: ChartSpec, onHover: (index: number | undefined) => void): uPlot.Options {
  const style = getComputedStyle(document.documentElement);
  const color = (name: string): string => style.getPropertyValue(name);
  const axis = {
    stroke: color('--muted'),
    font: `11px ${color('--sans')}`,
    ticks: { show: false },
  };
  const top = Object.keys(spec.series).length - 1;
  const timeLabels: uPlot.Axis.Values = (_plot, ticks, _axis, _space, stepMs) =>
    ticks.map((timeMs) => formatTime(timeMs).slice(0, stepMs < 60_000 ? 8 : 5));
  return {
    width: 0,
    height: HEIGHT_PX,
    padding: [8, 32, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false } },
    hooks: { setCursor: [({ cursor }) => onHover(cursor.idx ?? undefined)] },
    scales: {
      x: { time: false, range: (_plot, min, max) => [Math.min(min, max - MIN_SPAN_MS), max] },
      y: { range: (_plot, _min, max) => [0, 1.08 * Math.max(max ?? 0, spec.minTop)] },
    },
    axes: [
      {
        ...axis,
        size: 26,
        space: 80,
        incrs: TIME_STEPS_MS,
        grid: { show: false },
        values: timeLabels,
      },
      {
        ...axis,
        size: 62,
        space: 28,
        ...(spec.isBytes && { incrs: POWERS_OF_TWO }),
        grid: { stroke: color('--border'), width: 1 },
        values: (_plot, ticks) => ticks.map(spec.format),
      },
    ],
    series: [
      {},
      ...Object.keys(spec.series).map((_label, index) => {
        const stroke = color(colorVariable(index));
        const [opacity, width] = spec.isStacked ? [index === top ? '14' : '99', 1] : ['14', 2];
        return { stroke, fill: `${stroke}${opacity}`, width, points: { show: false } };
      }),
    ],
    bands: Array.from({ length: spec.isStacked ? top : 0 }, (_, n) => ({ series: [n + 2, n + 1] })),
  };
}

/** In a stacked chart, each series is drawn on top of those before it. */
function heightsOf({ series, isStacked }: ChartSpec): Measure[] {
  const measures = Object.values(series);
  if (!isStacked) return measures;
  return measures.map((measure, index) => (samples) => {
    const below = measures.slice(0, index).reduce((sum, other) => sum + (other(samples) ?? 0), 0);
    const own = measure(samples);
    return own === null ? null : below + own;
  });
}

export function Chart(props: { spec: ChartSpec; points: readonly Point[]; isCombined: boolean }) {
  const { spec, points, isCombined } = props;
  const container = useRef<HTMLDivElement>(null);
  const [plot, setPlot] = useState<uPlot>();
  const [hovered, setHovered] = useState<number>();
  const currentTheme = useStore(theme);
  const data = useMemo((): uPlot.AlignedData => {
    const measures = heightsOf(spec);
    const values = measures.map((measure) => points.map(({ samples }) => measure(samples)));
    return [points.map(({ timeMs }) => timeMs), ...values];
  }, [spec, points]);
  // biome-ignore lint/correctness/useExhaustiveDependencies: the options have the theme's colors
  useEffect(() => {
    const element = container.current as HTMLDivElement;
    const options = { ...optionsOf(spec, setHovered), width: element.clientWidth };
    const created = new uPlot(options, undefined, element);
    const resize = (): void => created.setSize({ width: element.clientWidth, height: HEIGHT_PX });
    const observer = new ResizeObserver(resize);
    observer.observe(element);
    setPlot(created);
    return () => {
      observer.disconnect();
      created.destroy();
    };
  }, [spec, currentTheme]);
  useEffect(() => plot?.setData(data), [plot, data]);
  const hoveredPoint = hovered === undefined ? undefined : points[hovered];
  const samples = (hoveredPoint ?? points.at(-1))?.samples ?? [];
  return (
    <section className="card chart" aria-label={spec.title}>
      <header>
        <h3>{spec.title}</h3>
        <small>{hoveredPoint ? formatTime(hoveredPoint.timeMs) : isCombined && spec.note}</small>
      </header>
      <ul className="legend">
        {Object.entries(spec.series).map(([label, measure], index) => (
          <li key={label}>
            <Swatch index={index} />
            {label} <strong>{spec.format(measure(samples))}</strong>
          </li>
        ))}
      </ul>
      <div ref={container} className="plot" role="img" aria-label={`${spec.title} over time`} />
    </section>
  );
}
