// Datasets, and what each is made from.
import { Database, GitFork, Workflow } from "lucide-react";
import { lazy, Suspense } from "react";
import { type Output, type Schema, useApi, useList, useNamespace } from "@/api";
import {
  Async,
  Badge,
  Card,
  type Column,
  Empty,
  formatDuration,
  KeyValue,
  Link,
  Loading,
  Notice,
  navigate,
  Page,
  path,
  Select,
  Table,
  Time,
  type Tone,
  timeColumn,
  useParam,
} from "@/ui";
import type { GraphNode } from "@/ui/graph";
import { DatasetHistory } from "./dataset-history";
import { stepPath } from "./states";

const Graph = lazy(() => import("@/ui/graph"));

type Dataset = Schema<"Dataset">;
type DatasetStep = Schema<"DatasetStep">;

const STEPS_MAX = 50;
const DEPTHS: [string, string][] = [
  ["1", "1 step each way"],
  ["3", "3 steps each way"],
  ["0", "All steps"],
];

const datasetPath = (name: string) => path`/lineage?dataset=${name}`;
const definitionPath = (at: DatasetStep) => path`/workflows/${at.namespace}/${at.workflow}?step=${at.step}`;
const workflowsOf = (steps: DatasetStep[]) => [...new Set(steps.map(({ workflow }) => workflow))].join(", ");

function stateOf(dataset: Dataset): [string, Tone] {
  if (dataset.lastFailure) return ["Write failed", "danger"];
  if (dataset.stale) return ["Stale", "warn"];
  if (dataset.writers.length === 0) return ["Source", "neutral"];
  if (!dataset.lastWrite) return ["Not written", "neutral"];
  return [Number(dataset.freshnessMs) > 0 ? "Fresh" : "Written", "ok"];
}

function DatasetBadge({ dataset }: { dataset: Dataset }) {
  const [label, tone] = stateOf(dataset);
  return <Badge tone={tone}>{label}</Badge>;
}

function LineageGraph({ lineage, name }: { lineage: Output<"GetLineage">; name: string }) {
  // The id of a node is the page that it leads to.
  const nodes = new Map<string, GraphNode>();
  const links = new Map<string, { source: string; target: string }>();
  const link = (source: string, target: string) => links.set(`${source} ${target}`, { source, target });
  for (const dataset of [...lineage.related, ...(lineage.dataset ? [lineage.dataset] : [])]) {
    const [id, [detail, tone]] = [datasetPath(dataset.name), stateOf(dataset)];
    nodes.set(id, { id, title: dataset.name, detail, tone, icon: Database });
  }
  for (const { source, target, step } of [...lineage.upstream, ...lineage.downstream]) {
    if (source && target) link(datasetPath(source), datasetPath(target));
    else if (step && source) {
      const id = definitionPath(step);
      nodes.set(id, { id, title: step.workflow, detail: `Read by step ${step.step}`, icon: Workflow });
      link(datasetPath(source), id);
    }
  }
  return (
    <Graph
      label="Lineage"
      nodes={[...nodes.values()]}
      links={[...links.values()]}
      nodeWidth={236}
      selected={datasetPath(name)}
      onSelect={(id) => navigate(id)}
      instead="Choose fewer steps."
    />
  );
}

function Steps({ steps }: { steps: DatasetStep[] }) {
  return (
    <>
      {steps.slice(0, STEPS_MAX).map((each) => (
        <div key={definitionPath(each)}>
          <Link href={definitionPath(each)}>{`${each.workflow} / ${each.step}`}</Link>
        </div>
      ))}
      {steps.length > STEPS_MAX && `and ${steps.length - STEPS_MAX} more`}
    </>
  );
}

function Write({ title, write }: { title: string; write: Schema<"DatasetWrite"> }) {
  const { step, run, passed, warned, failed } = write;
  return (
    <Card title={title}>
      <KeyValue
        items={[
          ["Time", <Time key="time" ms={write.timeMs} />],
          step && [
            "Run",
            <Link key="run" href={stepPath(step.namespace, run, step.step)}>{`${step.workflow} #${run}`}</Link>,
          ],
          passed.length > 0 && ["Checks passed", passed.join(", ")],
          warned.length > 0 && ["Checks warned", warned.join(", ")],
          failed.length > 0 && ["Checks failed", failed.join(", ")],
        ]}
      />
    </Card>
  );
}

function DatasetPage({ name }: { name: string }) {
  const [depth, setDepth] = useParam("depth", "3");
  const read = useApi("GetLineage", { ...useNamespace().scope, dataset: name, depth: Number(depth) });
  const dataset = read.data?.dataset;
  return (
    <Page title={name} crumbs={[["Lineage", "/lineage"]]} badge={dataset && <DatasetBadge dataset={dataset} />}>
      <Card
        title="Upstream and downstream"
        actions={<Select label="Depth" value={depth} options={DEPTHS} onChange={setDepth} />}
        flush
      >
        <Suspense fallback={<Loading />}>
          <Async of={read}>{(lineage) => <LineageGraph lineage={lineage} name={name} />}</Async>
        </Suspense>
      </Card>
      {read.data?.truncated && <Notice>Only the nearest 1,000 edges of each direction are known here.</Notice>}
      {dataset && (
        <div className="columns">
          <Card title="Steps">
            <KeyValue
              items={[
                ["Written by", dataset.writers.length > 0 && <Steps key="writers" steps={dataset.writers} />],
                ["Read by", dataset.readers.length > 0 && <Steps key="readers" steps={dataset.readers} />],
                Number(dataset.freshnessMs) > 0 && ["Stale after", formatDuration(dataset.freshnessMs)],
              ]}
            />
          </Card>
          {dataset.lastFailure && <Write title="Failed write" write={dataset.lastFailure} />}
          {dataset.lastWrite && <Write title="Last write" write={dataset.lastWrite} />}
        </div>
      )}
      {dataset && dataset.writers.length > 0 && <DatasetHistory name={name} limitMs={Number(dataset.freshnessMs)} />}
    </Page>
  );
}

const COLUMNS: Column<Dataset>[] = [
  { header: "Dataset", value: (row) => row.name },
  { header: "Status", value: (row) => stateOf(row)[0], cell: (row) => <DatasetBadge dataset={row} />, width: 124 },
  { header: "Written by", value: (row) => workflowsOf(row.writers), hide: "phone" },
  { header: "Read by", value: (row) => workflowsOf(row.readers), hide: "tablet" },
  timeColumn("Last write", (row) => row.lastWrite?.timeMs, { width: 110 }),
];

function DatasetsPage() {
  const datasets = useList("ListDatasets", useNamespace().scope, (page) => page.datasets);
  return (
    <Page title="Lineage" description="The datasets that workflows read and write.">
      <Table
        label="datasets"
        of={datasets}
        columns={COLUMNS}
        rowKey={(row) => row.name}
        href={(row) => datasetPath(row.name)}
        empty={
          <Empty icon={GitFork} title="No datasets">
            A step declares them in <code>reads</code> and <code>writes</code>.
          </Empty>
        }
      />
    </Page>
  );
}

export function LineagePage() {
  const [name] = useParam("dataset");
  return name ? <DatasetPage name={name} /> : <DatasetsPage />;
}
