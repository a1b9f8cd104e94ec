// The states of the steps (rows) in the recent runs (columns, the newest last).
import { useQueries } from "@tanstack/react-query";
import { CirclePlay } from "lucide-react";
import { type KeyboardEvent, useLayoutEffect, useRef, useState } from "react";
import { call, useApi } from "@/api";
import { Async, Button, Card, Empty, formatDuration, formatTime, Link, useParam } from "@/ui";
import { Pager } from "./runs";
import {
  isLive,
  nameOf,
  type Run,
  runPath,
  StateMark,
  type Step,
  stateOfRun,
  stateOfStep,
  stepPath,
  styleOfState,
  tookMs,
  type Version,
} from "./states";

const RUNS = 25;
const ROWS_PER_PAGE = 100;
const LEGEND = [
  "succeeded",
  "failed",
  "upstreamFailed",
  "running",
  "waiting",
  "retrying",
  "incident",
  "skipped",
  "cancelled",
  "pending",
];

/** By run: the state of each step. A finished run is read once, unless it is rerun. */
function useStates(runs: Run[]) {
  return useQueries({
    queries: runs.map(({ namespace, id, ...listed }) => ({
      queryKey: ["grid", namespace, id, listed.endedMs],
      async queryFn({ signal }: { signal: AbortSignal }) {
        const { run } = await call("GetWorkflowRun", { namespace, id }, signal);
        return new Map(run?.steps.map((step) => [step.id, stateOfStep(run, step)]));
      },
      staleTime: Number(listed.endedMs) ? Number.POSITIVE_INFINITY : 0,
      refetchInterval: Number(listed.endedMs) ? (false as const) : 3000,
    })),
  }).map(({ data }) => data);
}

function moveFocus(event: KeyboardEvent<HTMLTableElement>): void {
  const cell = (event.target as Element).closest<HTMLTableCellElement>("td, th");
  const move = { ArrowLeft: [0, -1], ArrowRight: [0, 1], ArrowUp: [-1, 0], ArrowDown: [1, 0] }[event.key];
  if (!cell || !move) return;
  const [down = 0, right = 0] = move;
  const row = event.currentTarget.rows[(cell.parentElement as HTMLTableRowElement).rowIndex + down];
  row?.cells[cell.cellIndex + right]?.querySelector("a")?.focus();
  event.preventDefault();
}

function depthOf(steps: Map<string, Step>, step: Step | undefined): number {
  return step?.scope ? 1 + depthOf(steps, steps.get(step.scope)) : 0;
}

function Cells({ steps, runs }: { steps: Step[]; runs: Run[] }) {
  const states = useStates(runs);
  const [rows, setRows] = useState(ROWS_PER_PAGE);
  const scroller = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => void scroller.current?.scrollTo(scroller.current.scrollWidth, 0), []);
  const byId = new Map(steps.map((step) => [step.id, step]));
  const took = runs.map((run) => tookMs(run, Date.now()));
  const longest = Math.max(...took, 1);
  return (
    <Card flush>
      <div ref={scroller} className="run-grid">
        <table aria-label="Steps by run" onKeyDown={moveFocus}>
          <thead>
            <tr>
              <th scope="col" className="hint">
                Duration, up to {formatDuration(longest)}
              </th>
              {runs.map((run, column) => {
                const { label, tone } = styleOfState(stateOfRun(run));
                const date = run.logicalDateMs === "0" ? run.dateMs : run.logicalDateMs;
                const text = `Run ${run.id}, ${formatTime(date)}: ${label}${isLive(run) ? "" : ` in ${formatDuration(took[column])}`}`;
                return (
                  <th key={run.id} scope="col">
                    <Link
                      className={`run-bar tone-${tone}`}
                      href={runPath(run.namespace, run.id)}
                      aria-label={text}
                      title={text}
                    >
                      <span style={{ height: `${((took[column] ?? 0) / longest) * 100}%` }} />
                    </Link>
                  </th>
                );
              })}
              <td className="run-grid-rest" />
            </tr>
          </thead>
          <tbody>
            {steps.slice(0, rows).map((step) => (
              <tr key={step.id}>
                <th scope="row" title={nameOf(step)}>
                  <p className="truncate" style={{ paddingLeft: 12 * depthOf(byId, step) }}>
                    {nameOf(step)}
                  </p>
                </th>
                {runs.map((run, column) => {
                  const state = states[column]?.get(step.id);
                  const text = state && `${nameOf(step)} in run ${run.id}: ${styleOfState(state).label}`;
                  return (
                    <td key={run.id}>
                      {state && (
                        <Link
                          href={stepPath(run.namespace, run.id, step.id)}
                          aria-label={text}
                          title={text}
                          tabIndex={-1}
                        >
                          <StateMark state={state} />
                        </Link>
                      )}
                    </td>
                  );
                })}
                <td />
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      <div className="row legend hint">
        {rows < steps.length && (
          <Button small onClick={() => setRows(rows + ROWS_PER_PAGE)}>
            Show more steps
          </Button>
        )}
        {LEGEND.map((state) => (
          <span key={state}>
            <StateMark state={state} />
            {styleOfState(state).label}
          </span>
        ))}
      </div>
    </Card>
  );
}

export function Grid({ version }: { version: Version }) {
  const [pageToken] = useParam("until");
  const input = { namespace: version.namespace, workflow: version.name, pageSize: RUNS, pageToken };
  const page = useApi("ListWorkflowRuns", input, { everyMs: 3000, keepPrevious: true });
  return (
    <Async of={page}>
      {({ runs, nextPageToken }) => (
        <>
          {runs.length > 0 ? (
            <Cells steps={version.steps} runs={runs.toReversed()} />
          ) : (
            <Card>
              <Empty icon={CirclePlay} title="No runs">
                Each run will be a column here.
              </Empty>
            </Card>
          )}
          <Pager param="until" next={nextPageToken} />
        </>
      )}
    </Async>
  );
}
