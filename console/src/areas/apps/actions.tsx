import { useQuery } from "@tanstack/react-query";
import { CircleArrowUp, Play, RotateCw, Square, Trash2 } from "lucide-react";
import { useState } from "react";
import { call, useAction, usePermissions } from "@/api";
import { Async, Button, Checkbox, Confirm, KeyValue, Menu, navigate, TextField, toast } from "@/ui";
import { nameOf } from "@/ui/resource";
import type { App } from "../home/app-facts";
import { WakeButton } from "../home/wake";
import { hasRuns } from "../workloads/status";
import { useWorkloads } from "./members";

interface DialogProps {
  app: App;
  /** Of its workloads. */
  names: string[];
  onClose(): void;
}

function StopDialog({ app, names, onClose }: DialogProps) {
  const { namespace, name } = nameOf(app);
  return (
    <Confirm
      title={`Stop ${name}?`}
      action="Stop"
      done={`Stopping ${name}`}
      onClose={onClose}
      onConfirm={(eraseData) => call("StopWorkloads", { namespace, names, eraseData })}
    >
      <p>Its replicas stop until you start it again. Only volumes keep data.</p>
    </Confirm>
  );
}

function RestartDialog({ app, names, onClose }: DialogProps) {
  const { namespace, name } = nameOf(app);
  return (
    <Confirm
      title={`Restart ${name}?`}
      action="Restart"
      done={`Restarting ${name}`}
      onClose={onClose}
      onConfirm={(eraseData) => call("StartWorkloads", { namespace, names, restart: true, eraseData })}
    >
      <p>All replicas of its services are replaced at once. Only volumes keep data.</p>
    </Confirm>
  );
}

function UpdateDialog({ app, onClose }: DialogProps) {
  const target = nameOf(app);
  const update = async (eraseData?: true) => {
    const { number, state } = await call("UpdateApp", { ...target, eraseData });
    const [unchecked] = Object.entries(state?.unchecked ?? {});
    if (!Number(number) && unchecked) throw new Error(`cannot check ${unchecked.join(": ")}`);
    toast(Number(number) ? `Updating ${target.name}` : `${target.name} has the newest images`);
  };
  return (
    <Confirm title={`Update ${target.name}?`} action="Update" onClose={onClose} onConfirm={update}>
      <p>
        If its tags have newer images, the app stops for a snapshot of its volumes and starts with them. If it is not
        healthy then, it returns to the present images.
      </p>
    </Confirm>
  );
}

function DeleteDialog({ app, onClose }: DialogProps) {
  const target = nameOf(app);
  const [volumes, setVolumes] = useState(false);
  const [typed, setTyped] = useState("");
  const plan = useQuery({
    queryKey: ["session", "app deletion", target, volumes],
    queryFn: () => call("DeleteApp", { ...target, volumes, dryRun: true }),
    gcTime: 0,
  });
  const listed = (fate: string) =>
    plan.data?.changes
      .filter(({ kind, changed }) => changed === fate && (fate === "kept" || kind === "Volume" || kind === "Workload"))
      .map(({ kind, name }) => `${kind.toLowerCase()}/${name}`)
      .join(", ");
  return (
    <Confirm
      title={`Delete ${target.name}?`}
      action="Delete"
      danger
      disabled={!plan.data || (volumes && typed !== target.name)}
      done={`Deleted ${target.name}`}
      onClose={onClose}
      onConfirm={(eraseData) => call("DeleteApp", { ...target, volumes, eraseData }).then(() => navigate("/"))}
    >
      <p>Its source, variables and revisions are deleted too. Snapshots and buckets are kept.</p>
      <Async of={plan}>
        {({ domains }) => (
          <KeyValue
            items={[
              ["Deleted", listed("deleted")],
              ["Kept", listed("kept")],
              ["Domains", domains.join(". ")],
            ]}
          />
        )}
      </Async>
      <Checkbox label="Also destroy its volumes and their data" checked={volumes} onChange={setVolumes} />
      {volumes && <TextField label={`To confirm, type ${target.name}`} value={typed} onChange={setTyped} />}
    </Confirm>
  );
}

const DIALOGS = { stop: StopDialog, restart: RestartDialog, update: UpdateDialog, delete: DeleteDialog };

export function AppActions({ app }: { app: App }) {
  const { namespace, name } = nameOf(app);
  const allowed = usePermissions(namespace);
  const workloads = useWorkloads(app).data ?? [];
  const [open, setOpen] = useState<keyof typeof DIALOGS>();
  const start = useAction("StartWorkloads", { done: `Starting ${name}` });
  const namesOf = (some: typeof workloads) => some.map((each) => nameOf(each).name);
  const stopped = workloads.filter(({ stoppedBy }) => stoppedBy.includes("user"));
  const active = workloads.filter((each) => !stopped.includes(each));
  const services = active.filter((each) => !hasRuns(each)); // a restart would run jobs again
  const Dialog = open && DIALOGS[open];
  const offered = (rpc: string, label: string, icon: typeof Play, dialog: keyof typeof DIALOGS) =>
    allowed?.has(rpc) && { label, icon, danger: dialog === "delete", onSelect: () => setOpen(dialog) };
  return (
    <>
      <WakeButton name={name} workloads={workloads} />
      {allowed?.has("StartWorkloads") && stopped.length > 0 && (
        <Button
          icon={Play}
          variant="primary"
          busy={start.isPending}
          onClick={() => start.mutate({ namespace, names: namesOf(stopped) })}
        >
          Start
        </Button>
      )}
      {allowed?.has("StopWorkloads") && active.length > 0 && (
        <Button icon={Square} onClick={() => setOpen("stop")}>
          Stop
        </Button>
      )}
      <Menu
        items={[
          services.length > 0 && offered("StartWorkloads", "Restart", RotateCw, "restart"),
          active.length > 0 && offered("UpdateApp", "Update images", CircleArrowUp, "update"),
          offered("DeleteApp", "Delete", Trash2, "delete"),
        ]}
      />
      {Dialog && (
        <Dialog app={app} names={namesOf(open === "restart" ? services : active)} onClose={() => setOpen(undefined)} />
      )}
    </>
  );
}
