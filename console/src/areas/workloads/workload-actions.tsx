import { Pause, Play, RotateCw, Scaling, Trash2, Undo2 } from "lucide-react";
import { useState } from "react";
import { call, useAction, useCan } from "@/api";
import { Button, Confirm, Menu, navigate, plural, TextField } from "@/ui";
import { nameOf } from "@/ui/resource";
import { WakeButton } from "../home/wake";
import { UndoDialog } from "./rollouts";
import { hasRuns, typeOf, type Workload } from "./status";

interface DialogProps {
  workload: Workload;
  onClose(): void;
}

function ScaleDialog({ workload, onClose }: DialogProps) {
  const target = nameOf(workload);
  const [replicas, setReplicas] = useState(String(workload.spec?.replicas ?? 0));
  return (
    <Confirm
      title={`Scale ${target.name}`}
      action="Scale"
      done={`Scaling ${target.name} to ${plural(replicas, "replica")}`}
      onClose={onClose}
      onConfirm={(eraseData) => call("ScaleWorkload", { ...target, replicas: Number(replicas), eraseData })}
    >
      <TextField
        label="Replicas"
        hint={`Now ${workload.spec?.replicas}. An autoscaler, or the next apply of the manifest, changes it again.`}
        type="number"
        min={0}
        required
        value={replicas}
        onChange={setReplicas}
      />
    </Confirm>
  );
}

function RestartDialog({ workload, onClose }: DialogProps) {
  const target = nameOf(workload);
  return (
    <Confirm
      title={`Restart ${target.name}?`}
      action="Restart"
      done={`Restarting ${target.name}`}
      onClose={onClose}
      onConfirm={(eraseData) => call("RestartWorkload", { ...target, eraseData })}
    >
      <p>A new revision replaces all replicas, following the rollout strategy. Only persistent volumes keep data.</p>
    </Confirm>
  );
}

function DeleteDialog({ workload, onClose }: DialogProps) {
  const target = nameOf(workload);
  return (
    <Confirm
      title={`Delete ${target.name}?`}
      action="Delete"
      danger
      done={`Deleting ${target.name}`}
      onClose={onClose}
      onConfirm={(eraseData) => call("DeleteWorkload", { ...target, eraseData }).then(() => navigate("/workloads"))}
    >
      <p>Its replicas stop, and their files and logs are erased. Persistent volumes and services are kept.</p>
    </Confirm>
  );
}

const DIALOGS = { scale: ScaleDialog, restart: RestartDialog, undo: UndoDialog, delete: DeleteDialog };

export function WorkloadActions({ workload }: { workload: Workload }) {
  const target = nameOf(workload);
  const { namespace } = target;
  const [open, setOpen] = useState<keyof typeof DIALOGS>();
  const run = useAction("StartRun", { done: "Run started" });
  const pause = useAction("ControlRollout", { done: "Rollouts paused" });
  const rolls = !hasRuns(workload);
  const mayControl = useCan("ControlRollout", namespace);
  const Dialog = open && DIALOGS[open];
  return (
    <>
      <WakeButton name={target.name} workloads={[workload]} />
      {useCan("ScaleWorkload", namespace) && typeOf(workload) === "Service" && (
        <Button icon={Scaling} onClick={() => setOpen("scale")}>
          Scale
        </Button>
      )}
      {useCan("RestartWorkload", namespace) && rolls && (
        <Button icon={RotateCw} onClick={() => setOpen("restart")}>
          Restart
        </Button>
      )}
      {useCan("StartRun", namespace) && !rolls && (
        <Button icon={Play} busy={run.isPending} onClick={() => run.mutate(target)}>
          Run now
        </Button>
      )}
      <Menu
        items={[
          mayControl &&
            Number(workload.generation) > 1 && { label: "Undo", icon: Undo2, onSelect: () => setOpen("undo") },
          mayControl &&
            rolls &&
            !workload.rollout?.paused && {
              label: "Pause rollouts",
              icon: Pause,
              onSelect: () => pause.mutate({ ...target, action: "ROLLOUT_ACTION_PAUSE" }),
            },
          useCan("DeleteWorkload", namespace) && {
            label: "Delete",
            icon: Trash2,
            danger: true,
            onSelect: () => setOpen("delete"),
          },
        ]}
      />
      {Dialog && <Dialog workload={workload} onClose={() => setOpen(undefined)} />}
    </>
  );
}
