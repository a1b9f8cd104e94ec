// A line chart over time, drawn by uPlot. The legend has the values as text: at the pointer, or else the latest.
import { useEffect, useRef, useState } from "react";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import "./chart.css";
import { formatTime, NONE } from "./format";
import { theme } from "./theme";

export interface Series {
  label: string;
  /** One for each of the chart's times. null: not measured, which is drawn as a gap. */
  values: (number | null)[];
}

interface ChartProps {
  title: string;
  /** Ascending. The axis spans all of them. */
  timesMs: number[];
  /** Colours repeat after six. */
  series: Series[];
  format(value: number): string;
  /** The values are bytes, so ticks are at powers of two. */
  bytes?: boolean;
  /** The axis reaches at least this value, so that an idle series does not look busy. */
  floor?: number;
}

const HEIGHT = 150;
const COLORS = 6;
const FONT = "11px system-ui, sans-serif";
const POWERS_OF_TWO = Array.from({ length: 52 }, (_, power) => 2 ** power);
const CLOCK = new Intl.DateTimeFormat(undefined, { hour: "2-digit", minute: "2-digit" });
const DAY = new Intl.DateTimeFormat(undefined, { month: "short", day: "numeric" });

const colorOf = (index: number) => `var(--series-${index % COLORS})`;

/** A canvas knows neither variables nor light-dark(). */
function resolve(element: HTMLElement, color: string): string {
  element.style.color = color;
  return getComputedStyle(element).color;
}

function timeLabel(ms: number): string {
  const date = new Date(ms);
  return (date.getHours() || date.getMinutes() ? CLOCK : DAY).format(date);
}

/** A value between two gaps has no line, so it gets a dot. */
function isolated(plot: uPlot, index: number): number[] {
  const values = plot.data[index] ?? [];
  const has = (at: number) => typeof values[at] === "number";
  return [...values.keys()].filter((at) => has(at) && !has(at - 1) && !has(at + 1));
}

function options(element: HTMLElement, props: ChartProps, onCursor: (at: number | undefined) => void): uPlot.Options {
  const { series, format, bytes, floor = 1 } = props;
  const paint = (color: string) => () => resolve(element, color);
  const axis = { font: FONT, stroke: paint("var(--muted)"), ticks: { show: false } };
  const line = ({ label }: Series, index: number): uPlot.Series => ({
    label,
    width: 1.5,
    stroke: paint(colorOf(index)),
    fill: series.length === 1 ? paint("var(--series-fill)") : undefined,
    points: { show: false, size: 5, fill: paint(colorOf(index)), filter: isolated },
  });
  return {
    width: element.clientWidth,
    height: HEIGHT,
    ms: 1,
    padding: [8, 16, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false } },
    scales: { y: { range: (_plot, _min, max) => [0, Math.max((max ?? 0) * 1.1, floor)] } },
    axes: [
      { ...axis, size: 26, space: 70, grid: { show: false }, values: (_, ticks) => ticks.map(timeLabel) },
      {
        ...axis,
        size: 68,
        space: 26,
        grid: { stroke: paint("var(--border)"), width: 1 },
        values: (_, ticks) => ticks.map((tick) => format(tick)),
        ...(bytes && { incrs: POWERS_OF_TWO }),
      },
    ],
    series: [{}, ...series.map(line)],
    hooks: { setCursor: [({ cursor }) => onCursor(cursor.idx ?? undefined)] },
  };
}

export function Chart(props: ChartProps) {
  const { title, timesMs, series, format } = props;
  const frame = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(null);
  const [cursor, setCursor] = useState<number>();
  const data: uPlot.AlignedData = [timesMs, ...series.map(({ values }) => values)];
  useEffect(() => {
    const element = frame.current as HTMLDivElement;
    const drawn = new uPlot(options(element, props, setCursor), data, element);
    const repaint = () => drawn.redraw(false);
    const resizes = new ResizeObserver(() => drawn.setSize({ width: element.clientWidth, height: HEIGHT }));
    const system = matchMedia("(prefers-color-scheme: dark)");
    const unsubscribe = theme.subscribe(repaint);
    resizes.observe(element);
    system.addEventListener("change", repaint);
    plot.current = drawn;
    return () => {
      unsubscribe();
      system.removeEventListener("change", repaint);
      resizes.disconnect();
      drawn.destroy();
    };
  }, [series.length]);
  useEffect(() => plot.current?.setData(data), [timesMs, series]);
  const shown = ({ values }: Series) => (cursor === undefined ? values.findLast((v) => v !== null) : values[cursor]);
  return (
    <figure className="card chart" aria-label={title}>
      <figcaption>
        <span className="strong">{title}</span>
        {cursor !== undefined && <span className="hint">{formatTime(timesMs[cursor])}</span>}
      </figcaption>
      <div ref={frame} className="chart-plot" style={{ height: HEIGHT }} />
      <ul className="chart-legend">
        {series.map((each, index) => {
          const value = shown(each);
          return (
            <li key={each.label}>
              <i style={{ background: colorOf(index) }} />
              <span className="muted truncate">{each.label}</span> {typeof value === "number" ? format(value) : NONE}
            </li>
          );
        })}
      </ul>
    </figure>
  );
}
