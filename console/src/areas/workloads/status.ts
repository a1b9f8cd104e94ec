// The states of workloads and replicas, in the words of `cloudlessctl get`.
import type { Schema } from "@/api";
import { enumLabel, type Tone } from "@/ui";
import type { Status } from "@/ui/resource";

export type Workload = Schema<"Workload">;
export type Replica = Schema<"Replica">;
export type Container = Schema<"Container">;

export function typeOf(workload: Workload): string {
  return enumLabel(workload.spec?.type, "WORKLOAD_TYPE_");
}

export function hasRuns(workload: Workload): boolean {
  return ["Job", "Cron"].includes(typeOf(workload));
}

const WORKLOAD_TONES: Record<string, Tone> = {
  Pending: "warn",
  Progressing: "info",
  Available: "ok",
  Degraded: "warn",
  Failed: "danger",
};

export function workloadStatus(workload: Workload): Status {
  const { status, spec } = workload;
  const phase = enumLabel(status?.phase, "WORKLOAD_PHASE_");
  const tone = WORKLOAD_TONES[phase] ?? "neutral";
  if (status?.reason) return ["danger", "Degraded"];
  if (!hasRuns(workload)) {
    if (!status || phase !== "Available") return [tone, phase];
    if (!status.desired) return ["neutral", "Scaled to 0"];
    return [tone, status.completed >= status.desired ? "Completed" : phase];
  }
  if (phase === "Progressing") return [tone, "Running"];
  if (typeOf(workload) === "Job") return [tone, phase === "Available" ? "Complete" : phase];
  if (phase === "Degraded") return [tone, "Last run failed"];
  if (phase !== "Available") return [tone, phase];
  return spec?.schedule?.suspend ? ["neutral", "Suspended"] : [tone, "Scheduled"];
}

/** Ready and desired replicas; of a job or cron, the completions of its newest run. */
export function readiness(workload: Workload): [have: number, want: number] | undefined {
  const { status, spec, runs } = workload;
  if (!hasRuns(workload)) return [(status?.ready ?? 0) + (status?.completed ?? 0), status?.desired ?? 0];
  const run = runs.findLast(({ phase }) => phase !== "RUN_PHASE_SKIPPED");
  return run && [run.succeeded, Math.max(1, spec?.completion?.completions ?? 0)];
}

/** An image, a module or a command line. */
export function sourceOf(container: Container): string {
  return container.image || container.module || container.process.join(" ");
}

export function sourcesOf(spec: Workload["spec"]): string {
  return spec?.containers.map(sourceOf).join(", ") ?? "";
}

export function hasEnded({ status }: Replica): boolean {
  return ["REPLICA_PHASE_SUCCEEDED", "REPLICA_PHASE_FAILED", "REPLICA_PHASE_LOST"].includes(status?.phase ?? "");
}

export function isPending(replica: Replica): boolean {
  return !replica.nodeId && !replica.stopping && !hasEnded(replica);
}

const REPLICA_TONES: Record<string, Tone> = {
  Pending: "warn",
  Ready: "ok",
  Succeeded: "ok",
  Stopping: "neutral",
  Failed: "danger",
  Lost: "danger",
};
const TROUBLE = /BackOff|Unhealthy|Missing|Error|Failed|Unavailable|OOMKilled/;

/** `away` holds the unreachable nodes, whose last report says nothing about the present. */
export function replicaStatus(replica: Replica, away?: ReadonlySet<string>): Status {
  const { status } = replica;
  if (!hasEnded(replica) && away?.has(replica.nodeId)) return ["warn", "Node unreachable"];
  if (!hasEnded(replica) && replica.stopping) return ["neutral", "Stopping"];
  const phase = enumLabel(status?.phase, "REPLICA_PHASE_");
  if (phase === "Succeeded") return ["ok", "Completed"];
  const reason = status?.reason || status?.containers.find((each) => each.state !== "running" && each.reason)?.reason;
  const runs = ["Ready", "Running"].includes(phase) && !["Unhealthy", "CrashLoopBackOff"].includes(reason ?? "");
  if (!runs && reason && TROUBLE.test(reason)) return ["danger", phase === "Failed" ? `Failed: ${reason}` : reason];
  return [REPLICA_TONES[phase] ?? "info", phase];
}

export function restartsOf({ status }: Replica): number {
  const ofContainers = status?.containers.reduce((sum, each) => sum + each.restartCount, 0) ?? 0;
  return Math.max(status?.restartCount ?? 0, ofContainers);
}

export function isAsleep({ stoppedBy }: Workload): boolean {
  return stoppedBy.includes("sleep");
}
