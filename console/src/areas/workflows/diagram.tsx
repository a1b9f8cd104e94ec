// The picture of a workflow's version, with the state of a run if there is one.
import {
  Bot,
  Box,
  CircleStop,
  ClipboardCheck,
  Clock,
  Cog,
  Globe,
  Layers,
  type LucideIcon,
  Send,
  Split,
  Stamp,
  Variable,
  Workflow,
} from "lucide-react";
import { lazy, Suspense } from "react";
import { useApi } from "@/api";
import { Card, formatCount, type Loadable, Loading, useParam } from "@/ui";
import type { GraphNode } from "@/ui/graph";
import { selectStep } from "./panel";
import { nameOf, type Run, type Step, stateOfStep, styleOfState, type Version } from "./states";

const Graph = lazy(() => import("@/ui/graph"));
const Bpmn = lazy(() => import("./bpmn"));

const ICONS: Record<string, LucideIcon> = {
  job: Box,
  worker: Cog,
  http: Globe,
  ai: Bot,
  wait: Clock,
  publish: Send,
  form: ClipboardCheck,
  approval: Stamp,
  call: Workflow,
  set: Variable,
  switch: Split,
  fail: CircleStop,
  end: CircleStop,
  steps: Layers,
};

/** A version never changes, so it is read once. */
export function useVersion(
  of: Pick<Run, "namespace" | "workflow" | "generation" | "version"> | undefined,
): Loadable<Version> {
  const input = of && { namespace: of.namespace, name: of.workflow, generation: of.generation, version: of.version };
  const { data, error } = useApi("GetWorkflowVersion", input ?? null, { everyMs: false, keepPrevious: true });
  return { data: data?.version, error };
}

export function progressOf(step: Step): string {
  if (Number(step.items) > 0) return `${formatCount(step.itemsDone)} of ${formatCount(step.items)}`;
  return Number(step.attempt) > 1 ? `attempt ${step.attempt}` : "";
}

function nodeOf(step: Step, run: Run | undefined): GraphNode {
  const shape = { id: step.id, parent: step.scope, title: nameOf(step) };
  if (!run) return { ...shape, detail: step.type, icon: ICONS[step.type] ?? Clock };
  const { label, tone, icon } = styleOfState(stateOfStep(run, step));
  return { ...shape, detail: [label, progressOf(step)].filter(Boolean).join(" · "), tone, icon };
}

function linksOf(steps: Step[]) {
  return steps.flatMap(({ id, needs, next, host }) => [
    ...[...needs, ...(host ? [host] : [])].map((source) => ({ source, target: id })),
    ...next.map((target) => ({ source: id, target })),
  ]);
}

export function Diagram({ version, run }: { version: Version; run?: Run }) {
  const [selected] = useParam("step");
  const steps = run?.steps ?? version.steps;
  const bpmn = version.spec?.bpmn;
  const graph = (
    <Graph
      label="Steps"
      nodes={steps.map((step) => nodeOf(step, run))}
      links={linksOf(steps)}
      nodeWidth={run && steps.some(progressOf) ? 200 : 164}
      selected={selected}
      onSelect={selectStep}
      instead={`The ${run ? "Steps" : "Grid"} tab lists the steps.`}
    />
  );
  return (
    <Card flush>
      <Suspense fallback={<Loading />}>
        {bpmn ? (
          <Bpmn key={version.version} xml={bpmn.xml} steps={steps} run={run} selected={selected} fallback={graph} />
        ) : (
          graph
        )}
      </Suspense>
    </Card>
  );
}
