// What planning or applying a manifest returned.
import type { ReactNode } from "react";
import { ApiError, type Schema, useLive } from "@/api";
import type { ErrorBody } from "@/api/client";
import {
  Card,
  type Column,
  capitalize,
  ErrorText,
  Link,
  Notice,
  Prose,
  plural,
  Remedy,
  Table,
  TableCard,
  type Tone,
} from "@/ui";
import { hrefIn, keyOf, NAME, pageOf, type Status, statusColumn } from "@/ui/resource";
import { type Workload, workloadStatus } from "../workloads/status";
import { READY } from "../workloads/workload-list";
import { type Difference, Diffs } from "./diff";

export interface Problem {
  file: string;
  /** 0: the whole file. */
  line: number;
  message: string;
  remedy: string;
}

interface ResourceResult {
  kind: string;
  namespace: string;
  name: string;
  changed: string;
  error?: ErrorBody;
}

export interface Outcome {
  problems: Problem[];
  warnings: Problem[];
  resources: ResourceResult[];
  /** Of the files of an edited app. */
  diffs: Difference[];
  resourceDiffs?: Difference[];
  plan?: Schema<"PlanWorkloadsResponse">;
}

type Change = Schema<"PlannedChange">;

export function isRefused({ problems, resources }: Outcome): boolean {
  return problems.length > 0 || resources.some((resource) => resource.error);
}

function ProblemList({
  tone,
  noun,
  problems,
  onShow,
}: {
  tone: Tone;
  noun: string;
  problems: Problem[];
  onShow(problem: Problem): void;
}) {
  if (!problems.length) return null;
  return (
    <Notice tone={tone} title={plural(problems.length, noun)}>
      <ul className="problems">
        {problems.map(({ file, line, message, remedy }, index) => (
          <li key={index}>
            <p>
              {line > 0 && (
                <button type="button" onClick={() => onShow({ file, line, message, remedy })}>
                  {file}:{line}
                </button>
              )}
              <Prose text={message} />
            </p>
            <Remedy text={remedy} />
          </li>
        ))}
      </ul>
    </Notice>
  );
}

export function Problems({ outcome, onShow }: { outcome: Outcome; onShow(problem: Problem): void }) {
  return (
    <>
      <ProblemList tone="danger" noun="error" problems={outcome.problems} onShow={onShow} />
      {outcome.resources.map(
        (resource) =>
          resource.error && (
            <Notice key={resultKey(resource)} tone="danger" title={`${resource.kind} ${resource.name} is refused`}>
              <ErrorText error={new ApiError(resource.error)} />
            </Notice>
          ),
      )}
      <ProblemList tone="warn" noun="warning" problems={outcome.warnings} onShow={onShow} />
    </>
  );
}

function resultKey({ kind, namespace, name }: ResourceResult): string {
  return `${kind}/${namespace}/${name}`;
}

function resourceColumns(applied: boolean): Column<ResourceResult>[] {
  const status = ({ changed, error }: ResourceResult): Status => {
    if (error) return ["danger", "Refused"];
    if (changed === "created") return ["ok", applied ? "Created" : "Create"];
    if (changed === "deleted") return ["danger", applied ? "Deleted" : "Delete"];
    if (changed === "kept") return ["warn", "Data is kept"];
    return changed === "updated" ? ["info", applied ? "Updated" : "Update"] : ["neutral", "Unchanged"];
  };
  const cell = ({ kind, namespace, name, error }: ResourceResult) => {
    const href = applied && !error && pageOf(kind.toLowerCase(), namespace, name);
    return href ? <Link href={href}>{name}</Link> : name;
  };
  return [
    { header: "Name", cell },
    { header: "Kind", cell: (resource) => resource.kind, width: 100 },
    { header: "Namespace", cell: (resource) => resource.namespace, width: 120, hide: "phone" },
    { ...statusColumn(status, 116), header: "Change" },
  ];
}

const PLANNED = resourceColumns(false);
const APPLIED = resourceColumns(true);

const VERBS: Record<string, Status> = {
  start: ["ok", "Starts"],
  move: ["info", "Moves"],
  stop: ["neutral", "Stops"],
  preempt: ["warn", "Preempted"],
  pending: ["warn", "Does not fit"],
};

const CHANGES: Column<Change>[] = [
  { header: "Replica", value: (change) => change.replicaId || change.workload, wrap: true },
  { ...statusColumn((change) => VERBS[change.change] ?? ["neutral", change.change], 112), header: "Change" },
  {
    header: "Node",
    value: ({ fromNode, toNode, reason }) => [fromNode, toNode].filter(Boolean).join(" → ") || reason,
    wrap: true,
  },
];

export function Plan({
  outcome: { resources, plan, diffs, resourceDiffs = [] },
  action,
}: {
  outcome: Outcome;
  action: ReactNode;
}) {
  if (!resources.length) return null;
  const changed = resources.filter(
    ({ kind, changed }) => changed !== "unchanged" && (kind !== "App" || changed !== "updated"),
  );
  const erased = plan?.data.filter((volume) => volume.effect === "erased") ?? [];
  const changes = plan?.changes.map((change, index) => ({ ...change, index })) ?? [];
  const places = new Set(erased.map((volume) => `${volume.name || "image volumes"} of ${volume.workloads.join(", ")}`));
  return (
    <>
      {plan?.workloads.map(
        ({ namespace, name, message }) =>
          message && (
            <Notice key={`${namespace}/${name}`} tone="warn" title={name}>
              {capitalize(message)}
            </Notice>
          ),
      )}
      {erased.length > 0 && (
        <Notice tone="warn" title="Data is erased with the replicas that stop">
          {[...places].slice(0, 20).join("; ")}. Only persistent volumes keep data.
        </Notice>
      )}
      <Card title="Plan" actions={action} flush>
        {diffs.length + resourceDiffs.length > 0 && (
          <div className="card-body stack">
            <Diffs of={diffs.length ? diffs : resourceDiffs} />
            {diffs.length > 0 && resourceDiffs.length > 0 && (
              <details className="plan-details">
                <summary>What that changes in {plural(resourceDiffs.length, "resource")}</summary>
                <div className="stack">
                  <Diffs of={resourceDiffs} />
                </div>
              </details>
            )}
          </div>
        )}
        <Table
          label="resources"
          of={{ data: changed }}
          columns={PLANNED}
          rowKey={resultKey}
          filter={false}
          param="plan-"
          empty={<p className="card-body muted">No resource would change.</p>}
        />
      </Card>
      {plan && (
        <Card title="Replicas" flush={changes.length > 0}>
          {changes.length ? (
            <Table<Change & { index: number }>
              label="changes"
              of={{ data: changes }}
              columns={CHANGES}
              rowKey={(change) => String(change.index)}
              filter={false}
              param="changes-"
            />
          ) : (
            <p className="muted">No replica would start, stop or move.</p>
          )}
        </Card>
      )}
    </>
  );
}

const PROGRESS: Column<Workload>[] = [NAME, statusColumn(workloadStatus, 130), READY];

function Progress({ written }: { written: ResourceResult[] }) {
  const spaces = new Set(written.map((resource) => resource.namespace));
  const live = useLive(
    "WatchWorkloads",
    spaces.size > 1 ? { allNamespaces: true } : { namespace: written[0]?.namespace },
  );
  const keys = new Set(written.map(({ namespace, name }) => `${namespace}/${name}`));
  const workloads = live.data?.filter((workload) => keys.has(keyOf(workload)));
  const waiting = workloads?.filter((workload) => !["ok", "neutral"].includes(workloadStatus(workload)[0]));
  const ready = workloads?.length === keys.size && !waiting?.length;
  const stuck = waiting?.filter((workload) => workload.status?.message && workloadStatus(workload)[0] !== "info");
  return (
    <>
      <div role="status">
        <Notice tone={ready ? "ok" : "info"} title={ready ? "All workloads are ready" : "Waiting for the workloads"}>
          {stuck?.slice(0, 5).map((workload) => (
            <p key={keyOf(workload)}>
              {workload.metadata?.name}: <Prose text={workload.status?.message ?? ""} />
            </p>
          ))}
        </Notice>
      </div>
      <Card title="Workloads" flush>
        <Table
          label="workloads"
          of={{ data: workloads, error: live.error }}
          columns={PROGRESS}
          rowKey={keyOf}
          href={hrefIn("workloads")}
          filter={false}
        />
      </Card>
    </>
  );
}

export function Applied({ outcome }: { outcome: Outcome }) {
  const workloads = outcome.resources.filter(({ kind, error }) => kind === "Workload" && !error);
  if (!outcome.resources.length) return null;
  return (
    <>
      {isRefused(outcome) && outcome.resources.some(({ error }) => !error) && (
        <Notice tone="danger" title="The manifest was applied only in part">
          Resources that are not listed below were not applied.
        </Notice>
      )}
      {workloads.length > 0 && <Progress written={workloads} />}
      <TableCard
        title={isRefused(outcome) ? "Result" : "Applied"}
        label="resources"
        rows={outcome.resources}
        columns={APPLIED}
        rowKey={resultKey}
        param="plan-"
      />
    </>
  );
}
