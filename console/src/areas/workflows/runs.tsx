import { ChevronLeft, ChevronRight, CirclePlay } from "lucide-react";
import { useState } from "react";
import { type Input, useApi, useCan, useNamespace } from "@/api";
import { Button, type Column, Empty, Page, Select, setParams, Table, timeColumn, useParam } from "@/ui";
import { type Chosen, SelectionButtons, SelectionDialog } from "./selection";
import { type Run, runPath, StateBadge, stateOfRun, TOOK } from "./states";

const PHASES = ["Queued", "Running", "Succeeded", "Failed", "Cancelled"];

const COLUMNS: Column<Run>[] = [
  { header: "Run", value: (run) => `${run.workflow} #${run.id}` },
  { header: "Namespace", value: (run) => run.namespace, width: 120, hide: "tablet" },
  { header: "Status", value: stateOfRun, cell: (run) => <StateBadge state={stateOfRun(run)} />, width: 116 },
  { header: "Started by", value: (run) => (run.cause === "manual" ? run.actor : run.cause), hide: "tablet" },
  { header: "Error", value: (run) => (run.phase === "Failed" ? run.error?.code : undefined), hide: "phone" },
  { ...TOOK, width: 90, hide: "phone" },
  timeColumn("Created", (run) => run.createdMs, { width: 92, hide: undefined }),
];

/** Moves through the pages of runs. The position is in the URL, as `param`. */
export function Pager({ param, next }: { param: string; next: string | undefined }) {
  const [position, setPosition] = useParam(param);
  if (!position && !next) return null;
  return (
    <div className="row">
      <Button icon={ChevronLeft} disabled={!position} onClick={() => setPosition("")}>
        Newest
      </Button>
      <Button icon={ChevronRight} disabled={!next} onClick={() => setPosition(next ?? "")}>
        Older
      </Button>
    </div>
  );
}

export function RunTable({ filter }: { filter: Input<"ListWorkflowRuns"> }) {
  const [phase] = useParam("phase");
  const [pageToken] = useParam("before");
  const input = { ...filter, phases: phase ? [phase] : [], pageToken, pageSize: 100 };
  const { data, error } = useApi("ListWorkflowRuns", input, { everyMs: 2000, keepPrevious: true });
  const [chosen, setChosen] = useState<Chosen>();
  const mayOperate = useCan("CancelWorkflowRun", filter.namespace) || filter.allNamespaces;
  const toolbar = (
    <>
      <Select
        label="Status"
        value={phase}
        options={[["", "Any status"], ...PHASES]}
        onChange={(value) => setParams({ phase: value, before: "" })}
      />
      <Pager param="before" next={data?.nextPageToken} />
      {chosen && <SelectionDialog chosen={chosen} onClose={() => setChosen(undefined)} />}
    </>
  );
  return (
    <Table
      label="runs"
      of={{ data: data?.runs, error }}
      columns={COLUMNS}
      rowKey={(run) => run.id}
      href={(run) => runPath(run.namespace, run.id)}
      toolbar={toolbar}
      onSelection={mayOperate ? (runs) => <SelectionButtons runs={runs} onChoose={setChosen} /> : undefined}
      empty={
        <Empty icon={CirclePlay} title={phase ? `No ${phase.toLowerCase()} runs` : "No runs"}>
          A run starts from its workflow's page, on a schedule, or with a message.
        </Empty>
      }
    />
  );
}

export function RunsPage() {
  return (
    <Page title="Runs" description="The runs of all workflows, the newest first.">
      <RunTable filter={useNamespace().scope} />
    </Page>
  );
}
