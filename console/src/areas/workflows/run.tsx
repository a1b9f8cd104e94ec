import { Ban, RotateCw } from "lucide-react";
import { type ReactNode, useMemo, useState } from "react";
import { call, useApi, useCan } from "@/api";
import {
  Async,
  Button,
  Card,
  Checkbox,
  type Column,
  Confirm,
  JsonBlock,
  Link,
  LinkButton,
  Notice,
  Page,
  path,
  plural,
  SelectField,
  Table,
  Tabs,
  TextField,
  Time,
  useParam,
} from "@/ui";
import { batchPath, inputsOf, isBatch } from "./batch-outcomes";
import { Diagram, progressOf, useVersion } from "./diagram";
import { Facts } from "./facts";
import { useRun } from "./history";
import { ResolveButton } from "./incidents";
import { selectStep } from "./panel";
import {
  isLive,
  nameOf,
  type Run,
  runPath,
  StateBadge,
  type Step,
  stateOfRun,
  stateOfStep,
  TOOK,
  Took,
  type Version,
  workflowPath,
} from "./states";
import { StepPanel } from "./step";
import { HistoryTable, Timeline } from "./timeline";

const NOTICES_MAX = 3;

function CancelDialog({ run: { namespace, id }, onClose }: { run: Run; onClose(): void }) {
  const [reason, setReason] = useState("");
  const cancel = () => call("CancelWorkflowRun", { namespace, id, reason });
  return (
    <Confirm
      title={`Cancel run ${id}?`}
      action="Cancel run"
      danger
      done="Run cancelled"
      onConfirm={cancel}
      onClose={onClose}
    >
      <p>Its jobs stop and its open tasks close. The effects of finished steps are not undone.</p>
      <TextField label="Reason" hint="Optional." value={reason} onChange={setReason} />
    </Confirm>
  );
}

function RerunDialog({ run, onClose }: { run: Run; onClose(): void }) {
  const [selected] = useParam("step");
  const options = run.steps
    .filter(({ scope, host }) => !scope && !host)
    .map((step): [string, string] => [step.id, nameOf(step)]);
  if (run.phase !== "Succeeded") options.unshift(["", "The steps that failed or did not finish"]);
  const [from, setFrom] = useState((options.find(([id]) => id === selected) ?? options[0])?.[0] ?? "");
  const [only, setOnly] = useState(false);
  const rerun = () =>
    call("RerunWorkflowRun", { namespace: run.namespace, id: run.id, steps: from ? [from] : [], only });
  return (
    <Confirm title={`Rerun run ${run.id}`} action="Rerun" done="Rerun started" onConfirm={rerun} onClose={onClose}>
      <SelectField label="Start from" value={from} options={options} onChange={setFrom} />
      {run.steps.some(({ scope, needs }) => !scope && needs.length > 0) && (
        <Checkbox
          label="Also run the steps that depend on it"
          checked={!only}
          onChange={(checked) => setOnly(!checked)}
        />
      )}
    </Confirm>
  );
}

function Actions({ run }: { run: Run }) {
  const [dialog, setDialog] = useState("");
  const [mayCancel, mayRerun] = [useCan("CancelWorkflowRun", run.namespace), useCan("RerunWorkflowRun", run.namespace)];
  return (
    <>
      {isLive(run) && mayCancel && (
        <Button icon={Ban} onClick={() => setDialog("cancel")}>
          Cancel run
        </Button>
      )}
      {!isLive(run) && mayRerun && (
        <Button icon={RotateCw} onClick={() => setDialog("rerun")}>
          Rerun
        </Button>
      )}
      {dialog === "cancel" && <CancelDialog run={run} onClose={() => setDialog("")} />}
      {dialog === "rerun" && <RerunDialog run={run} onClose={() => setDialog("")} />}
    </>
  );
}

/** The run's error begins with the position of the first item that has failed. */
function failedItem(run: Run): { input: string; message: string } | undefined {
  const [, index, message = ""] = /^item (\d+)(?: \(.*?\))?: (.*)$/s.exec(run.error?.message ?? "") ?? [];
  const input = inputsOf(run)[Number(index)];
  return input === undefined ? undefined : { input, message };
}

/** What the run needs from a user, or why it ended badly. */
function Notices({ run }: { run: Run }) {
  const { namespace, id, error } = run;
  const named = (stepId: string) => run.steps.find((step) => step.id === stepId)?.name || stepId || "the run";
  const incidents = run.tokens.filter(({ status }) => status === "incident");
  const tasks = run.tokens.filter(({ executor, status }) => executor === "human" && status === "waiting");
  const ofBatch = isBatch(useApi("GetWorkflow", { namespace, name: run.workflow }, { everyMs: false }).data?.workflow);
  const item = ofBatch ? failedItem(run) : undefined;
  return (
    <>
      {ofBatch && (
        <Notice tone={item ? "danger" : "info"} title={item && `${item.input} failed`}>
          {item && <p className="pre-line">{item.message}</p>}
          <p>
            This run is part of <Link href={batchPath(namespace, run.workflow)}>batch {run.workflow}</Link>, whose page
            has the command and the failed inputs.
          </p>
        </Notice>
      )}
      {error && !item && (
        <Notice
          tone={run.phase === "Failed" ? "danger" : "neutral"}
          title={error.step ? `${error.code} at ${named(error.step)}` : error.code}
        >
          <p className="pre-line">{error.message}</p>
        </Notice>
      )}
      {run.undelivered.map(({ step, code, message }) => (
        <Notice
          key={step}
          tone="warn"
          title={step ? `The notification of ${named(step)} was not delivered` : "A lineage event was not delivered"}
        >
          <p className="pre-line">{`${code}: ${message}`}</p>
        </Notice>
      ))}
      {incidents.slice(0, NOTICES_MAX).map((token) => (
        <Notice key={token.id} tone="danger">
          <div className="row">
            <div className="grow">
              <p className="strong">
                Incident at {named(token.step)}: {token.error?.code}
              </p>
              <p className="pre-line">{token.error?.message}</p>
            </div>
            <ResolveButton incident={{ namespace, runId: id, token: token.id, error: token.error }} />
          </div>
        </Notice>
      ))}
      {incidents.length > NOTICES_MAX && (
        <div className="row">
          <Link href={path`/incidents?ns=${namespace}&run=${id}`}>Show all {plural(incidents.length, "incident")}</Link>
          <ResolveButton label="Resolve all" incident={{ namespace, runId: id }} />
        </div>
      )}
      {tasks.slice(0, NOTICES_MAX).map((token) => (
        <Notice key={token.id}>
          <div className="row">
            <p className="grow">
              <span className="strong">{named(token.step)}</span> waits for{" "}
              {token.holder || token.candidates.join(", ") || "an operator"}.
            </p>
            <LinkButton small href={path`/tasks/${namespace}/${id}/${token.id}`}>
              Open task
            </LinkButton>
          </div>
        </Notice>
      ))}
      {tasks.length > NOTICES_MAX && (
        <Link href={path`/tasks?ns=${namespace}&run=${id}&tab=all`}>Show all {plural(tasks.length, "task")}</Link>
      )}
    </>
  );
}

function StepTable({ run }: { run: Run }) {
  const columns = useMemo<Column<Step>[]>(
    () => [
      {
        header: "Step",
        value: nameOf,
        cell: (step) => (
          <button type="button" className="text-button" onClick={() => selectStep(step.id)}>
            {nameOf(step)}
          </button>
        ),
      },
      {
        header: "Status",
        value: (step) => stateOfStep(run, step),
        cell: (step) => <StateBadge state={stateOfStep(run, step)} />,
        width: 136,
      },
      { header: "Type", value: (step) => step.type, hide: "phone" },
      { header: "Progress", value: progressOf, hide: "tablet" },
      { header: "Error", value: (step) => step.error?.code, hide: "tablet" },
      TOOK,
    ],
    [run],
  );
  return <Table label="steps" of={{ data: run.steps }} columns={columns} rowKey={(step) => step.id} />;
}

function Values({ run }: { run: Run }) {
  const context = useApi("GetWorkflowRunContext", { namespace: run.namespace, id: run.id });
  return (
    <div className="columns">
      <Card title="Input">
        <JsonBlock label="input" value={run.input} />
      </Card>
      {run.phase === "Succeeded" && (
        <Card title="Output">
          <JsonBlock label="output" value={run.output} />
        </Card>
      )}
      <Card title="Variables">
        <Async of={context}>{({ vars }) => <JsonBlock label="variables" value={vars} />}</Async>
      </Card>
    </div>
  );
}

function Details({ run, version }: { run: Run; version: Version }) {
  const [selected] = useParam("step");
  const step = run.steps.find(({ id }) => id === selected);
  const beside = (view: ReactNode) => (
    <div className="split">
      {view}
      {step && <StepPanel key={step.id} run={run} version={version} step={step} />}
    </div>
  );
  return (
    <>
      <Facts
        items={[
          ["Namespace", run.namespace],
          ["Version", run.generation],
          ["Started by", run.cause === "manual" ? run.actor : run.cause],
          run.parent !== "0" && [
            "Called by",
            <Link key="parent" href={runPath(run.namespace, run.parent)}>
              Run {run.parent}
            </Link>,
          ],
          ["Created", <Time key="created" ms={run.createdMs} />],
          run.logicalDateMs !== "0" && ["Logical date", <Time key="logical" ms={run.logicalDateMs} />],
          ![run.createdMs, run.logicalDateMs].includes(run.dateMs) && ["Date", <Time key="date" ms={run.dateMs} />],
          ["Took", <Took key="took" of={run} />],
          run.warnings !== "0" && ["Warnings", run.warnings],
          run.key !== "" && ["Key", run.key],
        ]}
      />
      <Notices run={run} />
      <Tabs
        tabs={[
          {
            id: "graph",
            label: version.spec?.bpmn ? "Diagram" : "Graph",
            content: beside(<Diagram version={version} run={run} />),
          },
          { label: "Steps", content: beside(<StepTable run={run} />) },
          { label: "Timeline", content: beside(<Timeline run={run} />) },
          { label: "Data", content: <Values run={run} /> },
          { label: "History", content: <HistoryTable run={run} /> },
        ]}
      />
    </>
  );
}

export function RunPage({ namespace, id }: { namespace: string; id: string }) {
  const { data: run, error } = useRun(namespace, id);
  const version = useVersion(run);
  return (
    <Page
      title={run ? `${run.workflow} #${id}` : `Run ${id}`}
      crumbs={
        run
          ? [
              ["Workflows", "/workflows"],
              [run.workflow, workflowPath(namespace, run.workflow)],
            ]
          : [["Runs", "/runs"]]
      }
      badge={run && <StateBadge state={stateOfRun(run)} />}
      actions={run && <Actions run={run} />}
    >
      <Async of={{ data: version.data, error: error ?? version.error }}>
        {(data) => run && <Details run={run} version={data} />}
      </Async>
    </Page>
  );
}
