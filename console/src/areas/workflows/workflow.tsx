import { Play } from "lucide-react";
import { lazy, Suspense, useId, useState } from "react";
import { Can, useAction, useApi } from "@/api";
import {
  Async,
  Button,
  Card,
  CodeBlock,
  Dialog,
  JsonBlock,
  LinkButton,
  Loading,
  navigate,
  Page,
  Tabs,
  Tag,
  useParam,
} from "@/ui";
import { batchPath, isBatch } from "./batch-outcomes";
import { Definition, withoutDefaults } from "./definition";
import { Diagram, useVersion } from "./diagram";
import { Grid } from "./grid";
import { Panel } from "./panel";
import { RunTable } from "./runs";
import { PauseButton, WorkflowFacts } from "./schedule";
import { nameOf, runPath, type Version } from "./states";

const SchemaForm = lazy(() => import("@/ui/schema-form"));

function StartDialog({ version, onClose }: { version: Version; onClose(): void }) {
  const id = useId();
  // The form is that of this version, even if a newer one arrives meanwhile. The server then refuses the start.
  const [{ namespace, name, spec, version: uid }] = useState(version);
  const start = useAction("StartWorkflowRun", {
    inlineError: true,
    onSuccess: ({ run }) => navigate(runPath(namespace, run?.id ?? "")),
  });
  const footer = (
    <>
      <Button onClick={onClose}>Cancel</Button>
      <Button type="submit" form={id} variant="primary" busy={start.isPending}>
        Start
      </Button>
    </>
  );
  return (
    <Dialog title={`Start ${name}`} onClose={onClose} footer={footer}>
      <Suspense fallback={<Loading />}>
        <SchemaForm
          id={id}
          label="Input"
          schema={spec?.inputSchema ?? { description: "Optional. The workflow has no input schema." }}
          error={start.error}
          onSubmit={(input) => start.mutate({ namespace, workflow: name, version: uid, input })}
        />
      </Suspense>
    </Dialog>
  );
}

function Outline({ version }: { version: Version }) {
  const [selected] = useParam("step");
  const step = version.steps.find(({ id }) => id === selected);
  return (
    <div className="split">
      <Diagram version={version} />
      {step && (
        <Panel key={step.id} title={nameOf(step)} badge={<Tag>{step.type}</Tag>}>
          <Definition version={version} step={step} open />
        </Panel>
      )}
    </div>
  );
}

function Source({ version: { spec } }: { version: Version }) {
  return (
    <Card>
      {spec?.bpmn ? (
        <CodeBlock label="BPMN file" text={spec.bpmn.xml} />
      ) : (
        <JsonBlock label="spec" value={withoutDefaults(spec)} />
      )}
    </Card>
  );
}

export function WorkflowPage({ namespace, name }: { namespace: string; name: string }) {
  const read = useApi("GetWorkflow", { namespace, name }, { everyMs: 10_000 });
  const workflow = read.data?.workflow;
  const current = useVersion(workflow && { namespace, workflow: name, ...workflow });
  const [starting, setStarting] = useState(false);
  const key = { namespace, workflow: name };
  const actions = current.data && (
    <>
      {isBatch(workflow) && <LinkButton href={batchPath(namespace, name)}>Show batch</LinkButton>}
      <PauseButton {...key} />
      <Can rpc="StartWorkflowRun" namespace={namespace}>
        <Button variant="primary" icon={Play} onClick={() => setStarting(true)}>
          Start a run
        </Button>
      </Can>
    </>
  );
  return (
    <Page
      title={name}
      crumbs={[["Workflows", "/workflows"]]}
      description={workflow?.spec?.description}
      actions={actions}
    >
      <Async of={{ data: current.data, error: read.error ?? current.error }}>
        {(version) => (
          <>
            {workflow && <WorkflowFacts {...key} of={workflow} />}
            <Tabs
              tabs={[
                {
                  id: "graph",
                  label: version.spec?.bpmn ? "Diagram" : "Graph",
                  content: <Outline version={version} />,
                },
                { label: "Grid", content: <Grid version={version} /> },
                { label: "Runs", content: <RunTable filter={key} /> },
                { label: "Source", content: <Source version={version} /> },
              ]}
            />
            {starting && <StartDialog version={version} onClose={() => setStarting(false)} />}
          </>
        )}
      </Async>
    </Page>
  );
}
