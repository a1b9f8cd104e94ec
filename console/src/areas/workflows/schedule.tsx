// The schedule and the timer start events of a workflow.
import { Pause, Play } from "lucide-react";
import { type Schema, useAction, useApi, useCan } from "@/api";
import { Badge, Button, formatCount, NONE, Time } from "@/ui";
import { Facts } from "./facts";

interface Key {
  namespace: string;
  workflow: string;
}

/** True for any BPMN file with a timer: only the server knows whether that starts runs. */
export function hasSchedule({ spec }: Schema<"Workflow">): boolean {
  return spec?.schedule !== undefined || (spec?.bpmn?.xml.includes("timerEventDefinition") ?? false);
}

function useTriggers(key: Key) {
  return useApi("GetTriggers", key, { everyMs: 10_000 }).data?.triggers;
}

export function NextRun(key: Key) {
  const triggers = useTriggers(key);
  if (!triggers) return null;
  if (triggers.suspended) return <Badge title="By schedule.suspend in the manifest">Suspended</Badge>;
  if (!triggers.paused) return <Time ms={triggers.nextDueMs} />;
  return (
    <Badge tone="warn" title={`By ${triggers.pausedBy}`}>
      Paused
    </Badge>
  );
}

export function PauseButton(key: Key) {
  const triggers = useTriggers(key);
  const rpc = triggers?.paused ? "ResumeWorkflow" : "PauseWorkflow";
  const action = useAction(rpc, { done: triggers?.paused ? "Schedule resumed" : "Schedule paused" });
  if (!useCan(rpc, key.namespace) || !triggers || !(triggers.paused || Number(triggers.nextDueMs))) return null;
  return (
    <Button icon={triggers.paused ? Play : Pause} busy={action.isPending} onClick={() => action.mutate(key)}>
      {triggers.paused ? "Resume schedule" : "Pause schedule"}
    </Button>
  );
}

export function WorkflowFacts({ of, ...key }: Key & { of: Schema<"Workflow"> }) {
  const triggers = useTriggers(key);
  const schedule = of.spec?.schedule;
  const listed = schedule?.times.length && `${schedule.times.length} listed times`;
  const timing = schedule?.cron || listed || `every ${Number(schedule?.everyMs) / 60_000} min`;
  const messages = of.spec?.startOn
    .map(({ message, datasets }) => message || datasets.join(" and ") || "partitions")
    .join(", ");
  return (
    <Facts
      items={[
        ["Namespace", key.namespace],
        ["Version", of.generation],
        schedule && ["Schedule", `${timing} (${schedule.timeZone || "UTC"})`],
        hasSchedule(of) && ["Next run", <NextRun key="next" {...key} />],
        Number(triggers?.skipped) > 0 && ["Skipped", `${formatCount(triggers?.skipped)} (${triggers?.skipReason})`],
        !!messages && ["Starts on", messages],
        ["Active runs", triggers?.activeRuns ?? NONE],
        !!triggers?.queuedRuns && ["Queued runs", triggers.queuedRuns],
        ["Updated", <Time key="updated" ms={of.updatedAtMs} />],
      ]}
    />
  );
}
