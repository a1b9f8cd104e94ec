import { Workflow as WorkflowIcon } from "lucide-react";
import { type Schema, useApi, useLive, useNamespace } from "@/api";
import { type Column, Link } from "@/ui";
import { ListPage, NAME, NAMESPACE } from "@/ui/resource";
import { batchPath, isBatch } from "./batch-outcomes";
import { hasSchedule, NextRun } from "./schedule";
import { runPath, StateMark, stateOfRun, styleOfState, workflowPath } from "./states";

type Workflow = Schema<"Workflow">;

const keyOf = ({ metadata }: Workflow) => ({ namespace: metadata?.namespace ?? "", workflow: metadata?.name ?? "" });

function RecentRuns({ workflow }: { workflow: Workflow }) {
  const runs = useApi("ListWorkflowRuns", { ...keyOf(workflow), pageSize: 6 }, { everyMs: 10_000 }).data?.runs;
  if (runs?.length === 0) return <span className="muted">No runs</span>;
  return (
    <span className="marks">
      {runs?.toReversed().map((run) => {
        const label = `Run ${run.id}: ${styleOfState(stateOfRun(run)).label}`;
        return (
          <Link key={run.id} href={runPath(run.namespace, run.id)} aria-label={label} title={label} tabIndex={-1}>
            <StateMark state={stateOfRun(run)} />
          </Link>
        );
      })}
    </span>
  );
}

const COLUMNS: Column<Workflow>[] = [
  NAME,
  { ...NAMESPACE, width: 130 },
  { header: "Recent runs", cell: (row) => <RecentRuns workflow={row} />, width: 176 },
  { header: "Schedule", value: (row) => row.spec?.schedule?.cron, width: 130, hide: "tablet" },
  {
    header: "Next run",
    cell: (row) => (hasSchedule(row) ? <NextRun {...keyOf(row)} /> : <span className="muted">On demand</span>),
    width: 120,
    hide: "phone",
  },
  { header: "Description", value: (row) => row.spec?.description, hide: "tablet" },
];

export function WorkflowsPage() {
  const workflows = useLive("WatchWorkflows", useNamespace().scope);
  return (
    <ListPage
      title="Workflows"
      description="Steps that run in order: on demand, on a schedule or on a message."
      icon={WorkflowIcon}
      of={workflows}
      columns={COLUMNS}
      href={(row) => (isBatch(row) ? batchPath : workflowPath)(keyOf(row).namespace, keyOf(row).workflow)}
    >
      Add one with <code>cloudlessctl apply -f FILE</code>, from a manifest or a BPMN file.
    </ListPage>
  );
}
