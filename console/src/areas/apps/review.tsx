// The editor of a project beside its plan: nothing is applied that the user has not seen.
import { useMutation } from "@tanstack/react-query";
import { ClipboardList } from "lucide-react";
import { type ComponentProps, type FormEvent, type ReactNode, useRef, useState } from "react";
import { ApiError, refresh, request } from "@/api";
import { Button, Card, Checkbox, Empty, ErrorNotice, Loading, Notice } from "@/ui";
import { Applied, isRefused, type Outcome, Plan, type Problem, Problems } from "./deploy-outcome";
import { ProjectEditor, type ProjectHandle } from "./project-editor";
import { encoded, type Project } from "./project-files";

const PULL_MINUTES = 30;

export interface Change extends Project {
  namespace: string;
  name: string;
  /** The edited one; 0 for a new app. */
  revision: number;
}

interface ReviewProps {
  /** Keep its identity until it is edited: a plan is valid only for the change that it was made from. */
  change: Change;
  editor: Omit<ComponentProps<typeof ProjectEditor>, "ref" | "marks">;
  /** Warnings that the revision already had. */
  known?: Problem[];
  ready: boolean;
  fields?: ReactNode;
  onDiscard?(): void;
  onApplied(outcome: Outcome): void;
}

export function Review({ change, editor, known = [], ready, fields, onDiscard, onApplied }: ReviewProps) {
  const project = useRef<ProjectHandle>(null);
  const results = useRef<HTMLDivElement>(null);
  const [erases, setErases] = useState<Change>();
  const [pulling, setPulling] = useState<string>();
  const [widens, setWidens] = useState<Change>();
  const [erase, widen] = [erases === change, widens === change];
  const step = useMutation({
    async mutationFn(asked: { verb: "plan" | "apply"; change: Change; erase: boolean; widen: boolean }) {
      const body = { ...asked.change, ...encoded(asked.change), erase: asked.erase, widen: asked.widen };
      const end = Date.now() + PULL_MINUTES * 60_000;
      for (;;) {
        // The coordinator waits for some seconds before it answers that a pull continues.
        const outcome = await request<Outcome>("POST", `/console/manifests:${asked.verb}`, { body });
        const pending = outcome.resources.find(({ error }) => error?.reason === "ImagesPending")?.error;
        if (!pending || !results.current || Date.now() >= end) return outcome;
        setPulling(pending.message);
      }
    },
    onSettled(outcome, _error, { verb }) {
      setPulling(undefined);
      results.current?.focus();
      if (verb !== "apply") return;
      refresh();
      if (outcome && !isRefused(outcome)) onApplied(outcome);
    },
  });
  const submit = (event: FormEvent) => {
    event.preventDefault();
    step.mutate({ verb: "plan", change, erase, widen });
  };
  const { verb } = step.variables ?? {};
  const isAnswer = step.variables?.change === change || (verb === "apply" && !onDiscard);
  const isNew = ({ message }: Problem) => !known.some((each) => each.message === message);
  const outcome = isAnswer && step.data ? { ...step.data, warnings: step.data.warnings.filter(isNew) } : undefined;
  const applicable = outcome && verb === "plan" && !isRefused(outcome);
  const errors = [
    isAnswer && step.error instanceof ApiError ? step.error : undefined,
    ...(outcome?.resources.map(({ error }) => error) ?? []),
  ];
  const marks = [
    ...(outcome?.warnings ?? []).map((each) => ({ ...each, tone: "warn" as const })),
    ...(outcome?.problems ?? []).map((each) => ({ ...each, tone: "danger" as const })),
  ];
  const apply = applicable && (
    <Button variant="primary" onClick={() => step.mutate({ verb: "apply", change, erase, widen })}>
      Apply
    </Button>
  );
  return (
    <div className="columns">
      <div className="stack">
        <ProjectEditor ref={project} {...editor} marks={marks} />
        <form className="stack" onSubmit={submit}>
          {fields}
          <div className="row">
            <Button type="submit" variant={applicable ? "default" : "primary"} disabled={!ready || step.isPending}>
              Show plan
            </Button>
            {onDiscard && <Button onClick={onDiscard}>Discard changes</Button>}
          </div>
        </form>
      </div>
      <div ref={results} className="stack deploy-results" tabIndex={-1}>
        {isAnswer && <ErrorNotice error={step.error} />}
        {pulling && (
          <Notice title={`Waiting up to ${PULL_MINUTES} minutes for the new images`}>
            <p>{pulling}</p>
            <p>Keep this page open. Until the images have arrived, the app is unchanged.</p>
          </Notice>
        )}
        {(step.isPending || !isAnswer) && (
          <Card>
            {step.isPending ? (
              <Loading />
            ) : (
              <Empty icon={ClipboardList} title="No plan yet">
                The plan shows what would change, and on which nodes replicas would start. Nothing changes until you
                apply it.
              </Empty>
            )}
          </Card>
        )}
        {outcome && verb === "apply" && <Applied outcome={outcome} />}
        {outcome && <Problems outcome={outcome} onShow={(problem) => project.current?.show(problem)} />}
        {outcome && (erase || outcome.resources.some(({ error }) => error?.reason === "DataAtStake")) && (
          <Checkbox
            label="Erase the data that the plan names"
            checked={erase}
            onChange={(on) => {
              setErases(on ? change : undefined);
              step.mutate({ verb: "plan", change, erase: on, widen });
            }}
          />
        )}
        {(widen || errors.some((error) => error?.reason === "ReachWidened")) && (
          <Checkbox
            label="Open it to these clients"
            checked={widen}
            onChange={(on) => {
              setWidens(on ? change : undefined);
              step.mutate({ verb: "plan", change, erase, widen: on });
            }}
          />
        )}
        {outcome && verb === "plan" && <Plan outcome={outcome} action={apply} />}
      </div>
    </div>
  );
}
