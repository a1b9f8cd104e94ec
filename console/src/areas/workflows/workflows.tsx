import { Workflow as WorkflowIcon } from "lucide-react";
import { type Schema, useApi, useLive, useNamespace } from "@/api";
import { type Column, Empty, Link, Page, Table } from "@/ui";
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
  { header: "Name", value: (row) => row.metadata?.name },
  { header: "Namespace", value: (row) => row.metadata?.namespace, width: 130, hide: "phone" },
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
    <Page title="Workflows" description="Steps that run in order: on demand, on a schedule or on a message.">
      <Table
        label="workflows"
        of={workflows}
        columns={COLUMNS}
        sort="Name"
        rowKey={(row) => Object.values(keyOf(row)).join("/")}
        href={(row) => workflowPath(keyOf(row).namespace, keyOf(row).workflow)}
        empty={
          <Empty icon={WorkflowIcon} title="No workflows">
            Add one with <code>cloudlessctl apply -f FILE</code>, from a manifest or a BPMN file.
          </Empty>
        }
      />
    </Page>
  );
}
