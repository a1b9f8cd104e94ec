import {
  Ban,
  Check,
  Circle,
  Clock,
  Hourglass,
  type LucideIcon,
  Play,
  RotateCw,
  Siren,
  SkipForward,
  X,
} from "lucide-react";
import type { Schema } from "@/api";
import { Badge, type Column, formatDuration, NONE, type Numeric, path, type Tone, useNow } from "@/ui";

export type Run = Schema<"WorkflowRun">;
export type Version = Schema<"WorkflowVersionView">;
export type Step = Schema<"WorkflowRunStep">;

interface StateStyle {
  label: string;
  tone: Tone;
  icon: LucideIcon;
}

const STATE_STYLES: Record<string, StateStyle> = {
  pending: { label: "Pending", tone: "neutral", icon: Circle },
  queued: { label: "Queued", tone: "info", icon: Hourglass },
  running: { label: "Running", tone: "info", icon: Play },
  waiting: { label: "Waiting", tone: "info", icon: Clock },
  retrying: { label: "Retrying", tone: "warn", icon: RotateCw },
  lost: { label: "Lost", tone: "warn", icon: RotateCw },
  incident: { label: "Incident", tone: "danger", icon: Siren },
  succeeded: { label: "Succeeded", tone: "ok", icon: Check },
  failed: { label: "Failed", tone: "danger", icon: X },
  skipped: { label: "Skipped", tone: "neutral", icon: SkipForward },
  upstreamfailed: { label: "Upstream failed", tone: "warn", icon: SkipForward },
  cancelled: { label: "Cancelled", tone: "neutral", icon: Ban },
  unreached: { label: "Not reached", tone: "neutral", icon: Circle },
};

/** For the state of a step or the phase of a run. */
export function styleOfState(state: string): StateStyle {
  return STATE_STYLES[state.toLowerCase()] ?? { label: state, tone: "neutral", icon: Circle };
}

export const isLive = (run: Run) => run.phase === "Queued" || run.phase === "Running";
export const stateOfRun = (run: Run) => (Number(run.incidents) > 0 ? "incident" : run.phase);
export const stateOfStep = (run: Run, step: Step) =>
  step.state === "pending" && !isLive(run) ? "unreached" : step.state;
export const nameOf = (step: Step) => step.name || step.id;
export const runPath = (namespace: string, id: string) => path`/runs/${namespace}/${id}`;
export const stepPath = (namespace: string, id: string, step: string) => path`/runs/${namespace}/${id}?step=${step}`;
export const workflowPath = (namespace: string, name: string) => path`/workflows/${namespace}/${name}`;

export function StateBadge({ state }: { state: string }) {
  const { label, tone } = styleOfState(state);
  return <Badge tone={tone}>{label}</Badge>;
}

/** A small square, for rows of many states. The caller names it. */
export function StateMark({ state }: { state: string }) {
  const { tone, icon: Icon } = styleOfState(state);
  return <span className={`mark tone-${tone}`}>{Icon !== Circle && <Icon />}</span>;
}

type Timed = { startedMs: Numeric; endedMs: Numeric };

export function tookMs({ startedMs, endedMs }: Timed, nowMs: number): number {
  return Number(startedMs) > 0 ? (Number(endedMs) || nowMs) - Number(startedMs) : 0;
}

export const formatTook = (ms: number) => (ms < 1 ? "<1ms" : formatDuration(ms));

function Elapsed({ startedMs }: { startedMs: Numeric }) {
  return formatDuration(useNow() - Number(startedMs));
}

/** Counts up until the end is known. */
export function Took({ of }: { of: Timed }) {
  if (!Number(of.startedMs)) return <span className="muted">{NONE}</span>;
  return Number(of.endedMs) ? formatTook(tookMs(of, 0)) : <Elapsed startedMs={of.startedMs} />;
}

export const TOOK: Column<Timed> = {
  header: "Took",
  value: (row) => tookMs(row, Date.now()),
  cell: (row) => <Took of={row} />,
  width: 96,
  align: "right",
};
