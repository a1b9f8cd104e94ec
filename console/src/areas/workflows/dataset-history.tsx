// The past writes of a dataset: the results of their quality checks, and how old the data became between them.
import { lazy, Suspense } from "react";
import { type Output, type Schema, useApi, useNamespace } from "@/api";
import { Async, Badge, type Column, Empty, formatDuration, TableCard, type Tone, timeColumn } from "@/ui";
import { stepPath } from "./states";

const Chart = lazy(() => import("@/ui/chart").then(({ Chart }) => ({ default: Chart })));

type Entry = Schema<"DatasetHistoryEntry">;

function resultOf({ succeeded, write }: Entry): [string, Tone] {
  if (write?.failed.length) return ["Check failed", "danger"];
  if (!succeeded) return ["Write failed", "danger"];
  if (write?.warned.length) return ["Warned", "warn"];
  return [write?.passed.length ? "Passed" : "Written", "ok"];
}

function checksOf({ write }: Entry): string {
  return (["failed", "warned", "passed"] as const)
    .filter((result) => write?.[result].length)
    .map((result) => `${result}: ${write?.[result].join(", ")}`)
    .join("; ");
}

function columns(limitMs: number): Column<Entry>[] {
  const age = ({ ageMs }: Entry) =>
    ageMs !== undefined && (
      <>
        {formatDuration(ageMs)} {limitMs > 0 && Number(ageMs) >= limitMs && <Badge tone="warn">Stale</Badge>}
      </>
    );
  return [
    { header: "Run", value: ({ write }) => `${write?.step?.workflow} #${write?.run} / ${write?.step?.step}` },
    { header: "Result", cell: (row) => <Badge tone={resultOf(row)[1]}>{resultOf(row)[0]}</Badge>, width: 130 },
    { header: "Checks", value: checksOf, wrap: true, hide: "phone" },
    { header: "Previous data's age", cell: (row) => age(row) || undefined, width: 160, hide: "phone" },
    timeColumn("Time", (row) => row.write?.timeMs, { hide: undefined }),
  ];
}

/** The age rises until each successful write, and then starts from zero. */
function AgeChart({ history, limitMs }: { history: Output<"GetDatasetHistory">; limitMs: number }) {
  const writes = history.entries.filter(({ succeeded }) => succeeded).map(({ write }) => Number(write?.timeMs));
  const timesMs: number[] = [];
  const ages: number[] = [];
  [...new Set(writes)].reverse().forEach((writtenMs, index, all) => {
    // Half a millisecond keeps the times distinct, which the chart requires.
    const untilMs = Math.max(all[index + 1] ?? Number(history.nowMs), writtenMs + 1);
    timesMs.push(writtenMs, untilMs - 0.5);
    ages.push(0, untilMs - writtenMs);
  });
  const limit = limitMs > 0 ? [{ label: "Stale after", values: ages.map(() => limitMs) }] : [];
  const series = [{ label: "Age", values: ages }, ...limit];
  return writes.length > 0 && <Chart title="Freshness" timesMs={timesMs} series={series} format={formatDuration} />;
}

export function DatasetHistory({ name, limitMs }: { name: string; limitMs: number }) {
  const read = useApi("GetDatasetHistory", { ...useNamespace().scope, dataset: name }, { everyMs: 15_000 });
  return (
    <Async of={read}>
      {(history) => (
        <>
          <Suspense>
            <AgeChart history={history} limitMs={limitMs} />
          </Suspense>
          <TableCard
            title="Writes and quality checks"
            rows={history.entries}
            columns={columns(limitMs)}
            rowKey={(row) => String(history.entries.indexOf(row))}
            href={({ write }) => stepPath(write?.step?.namespace ?? "", write?.run ?? "", write?.step?.step ?? "")}
            empty={<Empty title="No kept run has written it" />}
          />
          <p className="hint">
            From the {history.truncated && "newest "}runs that are still kept. A deleted run leaves a gap, and “stale”
            compares with the current limit.
          </p>
        </>
      )}
    </Async>
  );
}
