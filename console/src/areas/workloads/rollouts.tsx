// A workload's rollout, its revisions, and the runs of a job or cron.
import { Undo2 } from "lucide-react";
import { useEffect, useMemo, useState } from "react";
import { Can, call, type Schema, useAction, useApi, useCan } from "@/api";
import {
  Button,
  type Column,
  Confirm,
  Empty,
  enumLabel,
  formatDuration,
  IconButton,
  Message,
  Notice,
  Table,
  Tag,
  Time,
  type Tone,
  timeColumn,
} from "@/ui";
import { CREATED, nameOf, type Status, statusColumn } from "@/ui/resource";
import { hasRuns, sourcesOf, type Workload } from "./status";

type Revision = Schema<"WorkloadRevision">;
type Run = Schema<"JobRun">;

const NOTICES: Record<string, [Tone, string]> = {
  ROLLOUT_PHASE_PAUSED: ["warn", "Rollout paused"],
  ROLLOUT_PHASE_AWAITING_PROMOTION: ["info", "Rollout waiting"],
  ROLLOUT_PHASE_FAILED: ["danger", "Rollout failed"],
  ROLLOUT_PHASE_ROLLED_BACK: ["warn", "Rolled back"],
};

/** Shown while a rollout needs a decision, or has gone wrong. */
export function RolloutNotice({ workload }: { workload: Workload }) {
  const { rollout, spec } = workload;
  const target = nameOf(workload);
  const control = useAction("ControlRollout");
  const notice = rollout && NOTICES[rollout.paused ? "ROLLOUT_PHASE_PAUSED" : rollout.phase];
  if (!notice || hasRuns(workload) || rollout.generation !== workload.generation) return null;
  const steps = spec?.rollout?.canary?.steps.length ?? 0;
  const promotes = rollout.phase === "ROLLOUT_PHASE_AWAITING_PROMOTION" || rollout.phase === "ROLLOUT_PHASE_PAUSED";
  const action = rollout.paused ? "ROLLOUT_ACTION_RESUME" : "ROLLOUT_ACTION_PROMOTE";
  return (
    <Notice tone={notice[0]}>
      <div className="row">
        <div className="grow">
          <p className="strong">
            {notice[1]}
            {promotes && steps > 0 && ` at step ${Math.min(rollout.step + 1, steps)} of ${steps}`}
          </p>
          <Message text={rollout.message} />
        </div>
        {(rollout.paused || promotes) && (
          <Can rpc="ControlRollout" namespace={target.namespace}>
            <Button busy={control.isPending} onClick={() => control.mutate({ ...target, action })}>
              {rollout.paused ? "Resume" : "Promote"}
            </Button>
          </Can>
        )}
      </div>
    </Notice>
  );
}

/** Without `to`, the coordinator chooses the last revision that was rolled out and differs. */
export function UndoDialog({ workload, to, onClose }: { workload: Workload; to?: Revision; onClose(): void }) {
  const target = nameOf(workload);
  return (
    <Confirm
      title={to ? `Return ${target.name} to revision ${to.generation}?` : `Undo the last change of ${target.name}?`}
      action="Undo"
      done={`Rolling back ${target.name}`}
      onClose={onClose}
      onConfirm={(eraseData, allowWider) =>
        call("ControlRollout", {
          ...target,
          action: "ROLLOUT_ACTION_UNDO",
          toGeneration: to?.generation,
          eraseData,
          allowWider,
        })
      }
    >
      <p>
        {to ? `That spec, with ${sourcesOf(to.spec)},` : "The last spec that worked and differs from this one"} is
        rolled out as a new revision.
      </p>
      {to?.failure && <Notice>This revision has failed: {to.failure}</Notice>}
    </Confirm>
  );
}

const CHANGES_MAX = 4;

/** Each value by its path. An item of a list is known by its name if it has one, as a variable does. */
function leavesOf(value: unknown, path = ""): [string, string][] {
  if (typeof value !== "object" || value === null) return value ? [[path, String(value)]] : [];
  if (Array.isArray(value) && typeof value[0] !== "object") return leavesOf(value.join(" "), path);
  return Object.entries(value).flatMap(([key, each]) => {
    if (!Array.isArray(value))
      return key === "name" && path.endsWith("]") ? [] : leavesOf(each, path ? `${path}.${key}` : key);
    return leavesOf(each, `${path}[${each.name || key}]`);
  });
}

/** How its spec differs from that of the revision before. */
function changesOf(revision: Revision, all: Revision[]): string {
  const number = ({ generation }: Revision) => Number(generation);
  const earlier = all.filter((each) => number(each) < number(revision)).sort((a, b) => number(b) - number(a))[0];
  if (!earlier) return "";
  const [before, after] = [new Map(leavesOf(earlier.spec)), new Map(leavesOf(revision.spec))];
  const changes = [...new Set([...before.keys(), ...after.keys()])]
    .filter((path) => before.get(path) !== after.get(path))
    .map((path) => {
      const [old, now] = [before, after].map((each) => each.get(path)?.slice(0, 100) ?? "none");
      return `${path.replace(/^containers\[.*?\]\.|\.value$/g, "")}: ${old} → ${now}`;
    });
  const more = changes.length > CHANGES_MAX ? [`${changes.length - CHANGES_MAX} more`] : [];
  return [...changes.slice(0, CHANGES_MAX), ...more].join("; ");
}

export function Revisions({ workload }: { workload: Workload }) {
  const target = nameOf(workload);
  const { data, error, refetch } = useApi("ListRevisions", target, { everyMs: false });
  const [undoTo, setUndoTo] = useState<Revision>();
  const mayUndo = useCan("ControlRollout", target.namespace);
  const { generation, rollout } = workload;
  // The revisions change when the generation or the phase does.
  useEffect(() => void refetch({ cancelRefetch: false }), [generation, rollout?.phase, refetch]);
  const columns = useMemo(
    (): Column<Revision>[] => [
      {
        header: "Revision",
        value: (revision) => Number(revision.generation),
        cell: (revision) => (
          <>
            {revision.generation} {revision.generation === generation && <Tag>current</Tag>}{" "}
            {revision.failure && <Tag>failed</Tag>}
          </>
        ),
        width: 150,
      },
      { header: "Image", value: (revision) => sourcesOf(revision.spec), hide: "phone" },
      { header: "Changes", value: (revision) => changesOf(revision, data?.revisions ?? []), wrap: true },
      { header: "Cause", value: (revision) => revision.changeCause, hide: "tablet" },
      timeColumn("Rolled out", (revision) => revision.completedAtMs, { width: 96, value: undefined }),
      CREATED,
      {
        header: "",
        cell: (revision) =>
          mayUndo &&
          revision.generation !== generation && (
            <IconButton
              icon={Undo2}
              label={`Return to revision ${revision.generation}`}
              onClick={() => setUndoTo(revision)}
            />
          ),
        width: 48,
      },
    ],
    [generation, mayUndo, data],
  );
  return (
    <>
      <Table
        label="revisions"
        of={{ data: data?.revisions, error }}
        columns={columns}
        rowKey={(revision) => revision.generation}
        sort="-Revision"
        filter={false}
        param="revisions-"
      />
      {undoTo && <UndoDialog workload={workload} to={undoTo} onClose={() => setUndoTo(undefined)} />}
    </>
  );
}

const RUN_TONES: Record<string, Tone> = { Running: "info", Succeeded: "ok", Failed: "danger" };

function runStatus(run: Run): Status {
  const phase = enumLabel(run.phase, "RUN_PHASE_");
  return [RUN_TONES[phase] ?? "neutral", phase];
}

const RUN_COLUMNS: Column<Run>[] = [
  { header: "Run", value: (run) => Number(run.number), width: 70 },
  statusColumn(runStatus, 120),
  { header: "Reason", value: (run) => run.reason || (run.manual ? "Started manually" : ""), hide: "phone" },
  { header: "Succeeded", value: (run) => run.succeeded, width: 100, align: "right", hide: "phone" },
  { header: "Failed", value: (run) => run.failed, width: 80, align: "right", hide: "phone" },
  {
    header: "Duration",
    cell: ({ startedAtMs, finishedAtMs }) =>
      Number(finishedAtMs) && Number(startedAtMs)
        ? formatDuration(Number(finishedAtMs) - Number(startedAtMs))
        : undefined,
    width: 100,
    align: "right",
    hide: "tablet",
  },
  { header: "Started", cell: (run) => <Time ms={run.startedAtMs} />, width: 100, align: "right" },
];

export function Runs({ workload }: { workload: Workload }) {
  return (
    <Table
      label="runs"
      of={{ data: workload.runs }}
      columns={RUN_COLUMNS}
      rowKey={(run) => run.number}
      sort="-Run"
      filter={false}
      param="runs-"
      empty={<Empty title="It has not run yet" />}
    />
  );
}
