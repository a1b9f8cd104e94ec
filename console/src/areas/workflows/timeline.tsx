// The history of a run: as bars over time, and as a table.
import { useState } from "react";
import {
  Async,
  Button,
  Card,
  type Column,
  Empty,
  formatCount,
  formatDuration,
  formatTime,
  Table,
  useNow,
  useParam,
} from "@/ui";
import { type Entry, type Span, useHistory, type Visit } from "./history";
import { selectStep } from "./panel";
import { formatTook, isLive, nameOf, type Run, StateMark, styleOfState, tookMs } from "./states";

const ROWS_PER_PAGE = 100;
const ATTEMPTS_MAX = 20;

export function MoreHistory({ history }: { history: ReturnType<typeof useHistory> }) {
  return (
    history.loadMore && (
      <div className="row">
        <span className="muted">
          This shows the first {formatCount(history.entries?.length)} records of the history.
        </span>
        <Button small onClick={history.loadMore}>
          Load more
        </Button>
      </div>
    )
  );
}

function Bars({ run, visits }: { run: Run; visits: Visit[] }) {
  const nowMs = useNow();
  const [selected] = useParam("step");
  const startMs = visits[0]?.startedMs ?? 0;
  const totalMs = Math.max(...visits.map((visit) => (visit.endedMs || Number(run.endedMs) || nowMs) - startMs), 1);
  const names = new Map(run.steps.map((step) => [step.id, nameOf(step)]));
  const bar = (span: Span, key: number) => {
    const left = ((span.startedMs - startMs) / totalMs) * 100;
    const style = {
      left: `${left}%`,
      width: `${Math.min((tookMs(span, startMs + totalMs) / totalMs) * 100, 100 - left)}%`,
    };
    return <span key={key} className={`timeline-bar tone-${styleOfState(span.state).tone}`} style={style} />;
  };
  return (
    <div className="timeline">
      <div className="timeline-row hint">
        <span>Step</span>
        <span className="timeline-axis">
          <span>0</span>
          <span>{formatDuration(totalMs / 2)}</span>
          <span>{formatDuration(totalMs)}</span>
        </span>
        <span>Took</span>
      </div>
      {visits.map((visit) => (
        <button
          key={`${visit.token} ${visit.startedMs}`}
          type="button"
          className="timeline-row"
          aria-pressed={visit.step === selected}
          onClick={() => selectStep(visit.step, visit.token)}
        >
          <span className="timeline-name">
            <StateMark state={visit.state} />
            <span className="truncate">
              {names.get(visit.step) ?? visit.step}
              {visit.item !== undefined && <span className="muted"> [{visit.item}]</span>}
            </span>
            <span className="visually-hidden">{styleOfState(visit.state).label}</span>
          </span>
          <span className="timeline-track">
            {(visit.attempts.length > 1 ? visit.attempts.slice(-ATTEMPTS_MAX) : [visit]).map(bar)}
          </span>
          <span className="muted">{formatTook(tookMs(visit, nowMs))}</span>
        </button>
      ))}
    </div>
  );
}

export function Timeline({ run }: { run: Run }) {
  const history = useHistory(run);
  const [rows, setRows] = useState(ROWS_PER_PAGE);
  return (
    <Async of={{ data: history.visits, error: history.error }}>
      {(visits) => (
        <div className="stack">
          <Card flush>
            {visits.length > 0 ? (
              <Bars run={run} visits={visits.slice(0, rows)} />
            ) : (
              <Empty title={isLive(run) ? "No step has started yet" : "No step started"} />
            )}
          </Card>
          {rows < visits.length ? (
            <div>
              <Button onClick={() => setRows(rows + ROWS_PER_PAGE)}>Show more</Button>
            </div>
          ) : (
            <MoreHistory history={history} />
          )}
        </div>
      )}
    </Async>
  );
}

function detailOf({ detail: { error, role: _, ...rest } }: Entry): string {
  const facts = Object.entries(rest).filter(([name, value]) => name !== "key" && value !== "");
  const texts = facts.map(([name, value]) => `${name}: ${typeof value === "string" ? value : JSON.stringify(value)}`);
  return [...(error ? [`${error.code}: ${error.message}`] : []), ...texts].join("; ");
}

const COLUMNS: Column<Entry>[] = [
  { header: "#", value: (entry) => Number(entry.sequence), width: 60, hide: "phone" },
  { header: "Time", cell: (entry) => formatTime(entry.timeMs), width: 180, hide: "tablet" },
  { header: "Event", value: (entry) => entry.type, width: 160 },
  {
    header: "Step",
    value: ({ step, detail, index }) => (detail.role === "item" ? `${step} [${index}]` : step),
    width: 130,
  },
  { header: "By", value: (entry) => entry.actor, width: 130, hide: "tablet" },
  { header: "Details", value: detailOf, wrap: true, hide: "phone" },
];

export function HistoryTable({ run }: { run: Run }) {
  const history = useHistory(run);
  return (
    <>
      <Table
        label="records"
        of={{ data: history.entries, error: history.error }}
        columns={COLUMNS}
        rowKey={(entry) => entry.sequence}
        param="history"
      />
      <MoreHistory history={history} />
    </>
  );
}
