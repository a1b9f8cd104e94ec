// Cancels, retries or migrates the runs that a user has selected, and shows the outcome for each.
import { ArrowUpToLine, Ban, RotateCw } from "lucide-react";
import { useEffect, useRef, useState } from "react";
import { ApiError, call } from "@/api";
import { isRetryable } from "@/api/client";
import { Button, Checkbox, Confirm, Dialog, KeyValue, Notice, plural, TextField } from "@/ui";
import { isLive, type Run, StateBadge, stateOfRun } from "./states";

const OPERATIONS = {
  Cancel: {
    icon: Ban,
    applies: isLive,
    effect: "Their jobs stop and their open tasks close. The effects of finished steps are not undone.",
    async act({ namespace, id }: Run, { reason }: Options) {
      await call("CancelWorkflowRun", { namespace, id, reason });
      return "Cancelled";
    },
  },
  Retry: {
    icon: RotateCw,
    applies: (run: Run) => (isLive(run) ? Number(run.incidents) > 0 : run.phase !== "Succeeded"),
    effect: "Steps that failed, did not finish or have an incident run again.",
    async act(run: Run, { latest }: Options) {
      const { namespace, id } = run;
      if (!isLive(run)) await call("RerunWorkflowRun", { namespace, id, latest });
      else {
        if (latest) await call("MigrateWorkflowRun", { namespace, id });
        await call("ResolveIncident", { namespace, id, action: "retry" });
      }
      return "Retried";
    },
  },
  Migrate: {
    icon: ArrowUpToLine,
    applies: isLive,
    effect: "They move to the current version of their workflow. A run that does not fit it stays as it is.",
    async act({ namespace, id }: Run) {
      return `On version ${(await call("MigrateWorkflowRun", { namespace, id })).run?.generation}`;
    },
  },
};

type Options = { reason: string; latest: boolean };
type Verb = keyof typeof OPERATIONS;
export type Chosen = { verb: Verb; runs: Run[] };

export function SelectionButtons({ runs, onChoose }: { runs: Run[]; onChoose(chosen: Chosen): void }) {
  return (Object.keys(OPERATIONS) as Verb[]).map((verb) => {
    const fitting = runs.filter(OPERATIONS[verb].applies);
    return (
      <Button
        key={verb}
        icon={OPERATIONS[verb].icon}
        disabled={!fitting.length}
        onClick={() => onChoose({ verb, runs: fitting })}
      >
        {`${verb} ${plural(fitting.length, "run")}`}
      </Button>
    );
  });
}

/** `chosen` is fixed while the dialog is open, so the user confirms exactly the runs that it lists. */
export function SelectionDialog({ chosen: { verb, runs }, onClose }: { chosen: Chosen; onClose(): void }) {
  const [options, setOptions] = useState<Options>({ reason: "", latest: false });
  const [outcomes, setOutcomes] = useState<Record<string, string>>({});
  const [undone, setUndone] = useState<number>();
  const open = useRef(true);
  useEffect(
    () => () => {
      open.current = false;
    },
    [],
  );
  const perform = async () => {
    let done = 0;
    for (const run of runs) {
      if (!open.current) return; // closing the dialog spares the remaining runs
      try {
        const outcome = await OPERATIONS[verb].act(run, options);
        setOutcomes((known) => ({ ...known, [run.id]: outcome }));
        done++;
      } catch (error) {
        setOutcomes((known) => ({
          ...known,
          [run.id]: `Failed: ${error instanceof ApiError ? error.message : error}`,
        }));
        if (isRetryable(error)) break; // every further run would wait for the same error
      }
    }
    setUndone(runs.length - done);
  };
  const title = `${verb} ${plural(runs.length, "run")}`;
  const untouched = (run: Run) => (undone === undefined ? <StateBadge state={stateOfRun(run)} /> : "Skipped");
  const list = (
    <KeyValue
      items={runs.map((run) => [`${run.namespace}/${run.workflow} #${run.id}`, outcomes[run.id] ?? untouched(run)])}
    />
  );
  if (undone !== undefined) {
    return (
      <Dialog title={title} onClose={onClose} footer={<Button onClick={onClose}>Done</Button>}>
        {undone > 0 && <Notice tone="danger" title={`Could not ${verb.toLowerCase()} ${undone} of ${runs.length}`} />}
        {list}
      </Dialog>
    );
  }
  return (
    <Confirm
      title={`${title}?`}
      action={title}
      danger={verb === "Cancel"}
      stayOpen
      onConfirm={perform}
      onClose={onClose}
    >
      <p>{OPERATIONS[verb].effect}</p>
      {verb === "Cancel" && (
        <TextField
          label="Reason"
          hint="Optional."
          value={options.reason}
          onChange={(reason) => setOptions({ ...options, reason })}
        />
      )}
      {verb === "Retry" && (
        <Checkbox
          label="Use the current version of the workflow"
          checked={options.latest}
          onChange={(latest) => setOptions({ ...options, latest })}
        />
      )}
      {list}
    </Confirm>
  );
}
