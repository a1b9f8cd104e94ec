// The usage history of a node, an app or a workload, as charts over a period that is in the URL.
import { ChartLine } from "lucide-react";
import { useMemo } from "react";
import { type Schema, useApi } from "@/api";
import { Chart, type Series } from "./chart";
import { Select } from "./form";
import { formatBytes, plural } from "./format";
import { useParam } from "./navigation";
import { Async, Empty } from "./states";

type History = Schema<"UsageHistory">;
type Measured = Schema<"UsageSeries">;
type Field = Exclude<keyof Schema<"UsagePoint">, "timeMs" | "minutes">;
export type Subject = { node: string } | { namespace: string; app: string } | { namespace: string; workload: string };

const PERIODS: [id: string, label: string, hours: number][] = [
  ["1h", "Last hour", 1],
  ["6h", "Last 6 hours", 6],
  ["24h", "Last 24 hours", 24],
  ["7d", "Last 7 days", 168],
  ["30d", "Last 30 days", 720],
];
const POINTS = 240;
const LINES_MAX = 6;

const SHORT = new Intl.NumberFormat("en", { maximumSignificantDigits: 3, notation: "compact" });
const cpu = (millis: number) =>
  millis > 0 && millis < 1 ? "<0.1%" : `${Number((millis / 10).toFixed(millis < 100 ? 2 : 0))}%`;
const bytesPerSecond = (bytes: number) => `${formatBytes(bytes)}/s`;
const perSecond = (count: number) => `${SHORT.format(count)}/s`;

function chartsOf({ startMs, endMs, stepMs, series }: History) {
  const [start, step] = [Number(startMs), Number(stepMs)];
  const timesMs = Array.from({ length: Math.ceil((Number(endMs) - start) / step) }, (_, at) => start + at * step);
  const sum = (label: string, field: Field, parts: Measured[] = series): Series => {
    const values: Series["values"] = timesMs.map(() => null);
    for (const point of parts.flatMap(({ points }) => points)) {
      const at = Math.floor((Number(point.timeMs) - start) / step);
      if (point[field] !== undefined) values[at] = (values[at] ?? 0) + Number(point[field]);
    }
    return { label, values };
  };
  // One order for all charts, so that a workload has one colour.
  const peak = ({ points }: Measured) => Math.max(...points.map(({ memoryBytes }) => Number(memoryBytes ?? 0)));
  const kept = series.length > LINES_MAX ? LINES_MAX - 1 : LINES_MAX;
  const largest = series.toSorted((a, b) => peak(b) - peak(a));
  const [named, others] = [series.filter((each) => largest.indexOf(each) < kept), largest.slice(kept)];
  const lines = (field: Field, peakField?: Field): Series[] => {
    if (series.length > 1) {
      const rest = others.length ? [sum(`${others.length} others`, field, others)] : [];
      return [...named.map((each) => sum(each.name, field, [each])), ...rest];
    }
    return peakField && step >= 600_000 ? [sum("Mean", field), sum("Peak", peakField)] : [sum("Used", field)];
  };
  const always = [
    { title: "CPU, in % of one core", series: lines("cpuMillis", "cpuPeakMillis"), format: cpu, floor: 10 },
    { title: "Memory", series: lines("memoryBytes", "memoryPeakBytes"), format: formatBytes, bytes: true, floor: 1024 },
  ];
  const ifUsed = [
    { title: "Disk", series: lines("diskBytes"), format: formatBytes, bytes: true, floor: 1024 },
    {
      title: "Network",
      series: [sum("Received", "receivedBytesPerS"), sum("Sent", "sentBytesPerS")],
      format: bytesPerSecond,
      bytes: true,
      floor: 1024,
    },
    {
      title: "Requests",
      series: [sum("All", "requestsPerS"), sum("Server errors", "errorsPerS")],
      format: perSecond,
      floor: 0.1,
    },
  ].filter((chart) => chart.series.some(({ values }) => values.some(Boolean)));
  return [...always, ...ifUsed].map((chart) => ({ ...chart, timesMs }));
}

function Charts({ history }: { history: History }) {
  const charts = useMemo(() => chartsOf(history), [history]);
  return (
    <div className="columns">
      {charts.map((chart) => (
        <Chart key={chart.title} {...chart} />
      ))}
    </div>
  );
}

export function UsageCharts({ of }: { of: Subject }) {
  const [period, setPeriod] = useParam("period", "1h");
  const hours = PERIODS.find(([id]) => id === period)?.[2] ?? 1;
  const range = { sinceMs: String(hours * 3_600_000), points: POINTS };
  const options = { everyMs: 20_000, keepPrevious: true };
  const ofNode = useApi("GetNodeUsageHistory", "node" in of ? { ...range, names: [of.node] } : null, options);
  const which = "app" in of ? of : "workload" in of && { namespace: of.namespace, names: [of.workload] };
  const ofWorkloads = useApi("GetUsageHistory", which ? { ...range, ...which, kind: "workload" } : null, options);
  const read = "node" in of ? ofNode : ofWorkloads;
  const step = read.data?.history?.stepMs;
  return (
    <div className="stack">
      <div className="toolbar">
        <Select
          label="Period"
          value={period}
          options={PERIODS.map(([id, label]) => [id, label])}
          onChange={setPeriod}
        />
        {step && <span className="hint">Means over {plural(Number(step) / 60_000, "minute")}</span>}
      </div>
      <Async<{ history?: History }> of={read}>
        {({ history }) =>
          history?.series.length ? (
            <Charts history={history} />
          ) : (
            <Empty icon={ChartLine} title="No measurements in this period">
              Usage is measured once a minute while something runs.
            </Empty>
          )
        }
      </Async>
    </div>
  );
}
