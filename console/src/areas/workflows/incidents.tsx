import { CircleCheck } from "lucide-react";
import { useState } from "react";
import { call, type Schema, useCan, useList, useNamespace } from "@/api";
import {
  Button,
  type Column,
  Confirm,
  Empty,
  Notice,
  type Option,
  Page,
  SelectField,
  Table,
  TextArea,
  useParam,
} from "@/ui";
import { stepPath } from "./states";

type Incident = Schema<"Incident">;
/** Without a token: all incidents of the run. */
type Target = Pick<Incident, "namespace" | "runId"> & Partial<Incident>;

const ACTIONS: Option[] = [
  ["retry", "Retry the step"],
  ["skip", "Skip the step"],
  ["fail", "Fail the step"],
];

function objectOf(text: string): object {
  try {
    const value: unknown = JSON.parse(text);
    if (typeof value === "object" && value && !Array.isArray(value)) return value;
  } catch {
    // Reported below, with an example.
  }
  throw new Error('the variables must be a JSON object, such as {"limit": 500}');
}

function ResolveDialog({ incident, onClose }: { incident: Target; onClose(): void }) {
  const { namespace, runId: id, token, sequence, error } = incident;
  const [action, setAction] = useState("retry");
  const [variables, setVariables] = useState("");
  const resolve = async () => {
    if (variables.trim())
      await call("SetWorkflowRunVariables", { namespace, id, token, variables: objectOf(variables) });
    await call("ResolveIncident", { namespace, id, token, sequence, action });
  };
  return (
    <Confirm
      title={token ? "Resolve the incident" : `Resolve all incidents of run ${id}`}
      action="Resolve"
      onConfirm={resolve}
      onClose={onClose}
    >
      {error && (
        <Notice tone="warn" title={error.code}>
          <p className="pre-line">{error.message}</p>
        </Notice>
      )}
      <SelectField label="Action" value={action} options={ACTIONS} onChange={setAction} />
      <TextArea
        label="Variables to set first"
        hint='Optional. A JSON object, such as {"limit": 500}.'
        className="mono"
        rows={3}
        value={variables}
        onChange={setVariables}
      />
    </Confirm>
  );
}

export function ResolveButton({ incident, label = "Resolve" }: { incident: Target; label?: string }) {
  // The dialog stays with the incident that the user saw, even if the step raises another.
  const [chosen, choose] = useState<Target>();
  if (!useCan("ResolveIncident", incident.namespace)) return null;
  return (
    <>
      <Button small onClick={() => choose(incident)}>
        {label}
      </Button>
      {chosen && <ResolveDialog incident={chosen} onClose={() => choose(undefined)} />}
    </>
  );
}

const COLUMNS: Column<Incident>[] = [
  { header: "Run", value: (row) => `${row.workflow} #${row.runId}`, width: 130 },
  { header: "Namespace", value: (row) => row.namespace, width: 120, hide: "tablet" },
  { header: "Step", value: (row) => row.step, width: 160, hide: "phone" },
  { header: "Error", value: ({ error }) => `${error?.code}: ${error?.message.slice(0, 300)}`, wrap: true },
  { header: "", cell: (row) => <ResolveButton incident={row} />, width: 96, hide: "phone" },
];

export function IncidentsPage() {
  const [runId] = useParam("run");
  const incidents = useList(
    "ListIncidents",
    { ...useNamespace().scope, runId, pageSize: 1000 },
    (page) => page.incidents,
  );
  return (
    <Page
      title={runId ? `Incidents of run ${runId}` : "Incidents"}
      description="Steps that wait for an operator. The rest of their runs continues."
    >
      <Table
        label="incidents"
        of={incidents}
        columns={COLUMNS}
        rowKey={(row) => `${row.runId} ${row.token}`}
        href={(row) => stepPath(row.namespace, row.runId, row.step)}
        empty={<Empty icon={CircleCheck} title="No open incidents" />}
      />
    </Page>
  );
}
