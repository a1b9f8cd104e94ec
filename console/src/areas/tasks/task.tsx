import { Check, CircleCheck, Hand, Undo2 } from "lucide-react";
import { lazy, Suspense, useId, useState } from "react";
import { ApiError, useAction, useApi, useCan } from "@/api";
import {
  Async,
  Button,
  Card,
  Empty,
  ErrorNotice,
  Link,
  LinkButton,
  Loading,
  Notice,
  navigate,
  Page,
  path,
  Time,
  toast,
} from "@/ui";
import { DecisionFields } from "./decision";
import { hasDetails, Summary } from "./summary";
import { audienceOf, type Task, titleOf } from "./wording";

const SchemaForm = lazy(() => import("@/ui/schema-form"));

/** With the key, an answer cannot reach a later task that has the same token. */
const targetOf = ({ namespace, runId, token, key }: Task) => ({ namespace, run_id: runId, token, key });

function finish(message: string): void {
  toast(message);
  navigate("/tasks");
}

function Approval({ task }: { task: Task }) {
  const decide = useAction("DecideHumanTask", {
    inlineError: true,
    onSuccess: () => finish(decide.variables?.approved ? "Approved" : "Rejected"),
  });
  return (
    <Card title="Your decision">
      <DecisionFields
        pending={decide.isPending ? decide.variables.approved : undefined}
        error={decide.error}
        onDecide={(answer) => decide.mutate({ ...targetOf(task), ...answer })}
      />
    </Card>
  );
}

function Answer({ task }: { task: Task }) {
  const id = useId();
  const complete = useAction("CompleteHumanTask", { inlineError: true, onSuccess: () => finish("Submitted") });
  const submit = (output: unknown) => complete.mutate({ ...targetOf(task), output: output ?? {} });
  const hasFields = Object.keys(task.schema ?? {}).length > 0;
  const [withData, setWithData] = useState(false);
  const asks = hasFields || withData;
  return (
    <Card title="Your answer">
      {asks ? (
        <Suspense fallback={<Loading />}>
          <SchemaForm
            id={id}
            label="Answer"
            schema={task.schema}
            initial={task.type === "user" ? task.input : undefined}
            error={complete.error}
            onSubmit={submit}
          />
        </Suspense>
      ) : (
        <form
          id={id}
          className="stack"
          onSubmit={(event) => {
            event.preventDefault();
            submit({});
          }}
        >
          <p className="muted">This task has no form. Mark it as done when you have finished it.</p>
          <ErrorNotice error={complete.error} />
        </form>
      )}
      <div className="task-buttons">
        {!asks && <Button onClick={() => setWithData(true)}>Add data</Button>}
        <Button type="submit" form={id} variant="primary" icon={Check} busy={complete.isPending}>
          {asks ? "Submit" : "Mark as done"}
        </Button>
      </div>
    </Card>
  );
}

function Assignment({ task }: { task: Task }) {
  const claim = useAction("ClaimHumanTask", { done: "Only you can complete this task now" });
  const release = useAction("ReleaseHumanTask", { done: "Others can complete this task again" });
  return (
    <>
      {task.mayComplete && !task.assignee && (
        <Button icon={Hand} busy={claim.isPending} onClick={() => claim.mutate(targetOf(task))}>
          Claim
        </Button>
      )}
      {task.mayRelease && (
        <Button icon={Undo2} busy={release.isPending} onClick={() => release.mutate(targetOf(task))}>
          Release
        </Button>
      )}
    </>
  );
}

function Body({ task }: { task: Task }) {
  const run = `${task.workflow} #${task.runId}`;
  const mayOpenRun = useCan("GetWorkflowRun", task.namespace);
  // A BPMN task shows the variables; the others have their title beside the input.
  const shown = task.type === "user" ? task.input : (task.input as { input?: unknown } | undefined)?.input;
  return (
    <>
      {hasDetails(shown) && (
        <Card title="Details">
          <Summary value={shown} />
        </Card>
      )}
      {!task.mayComplete && <Notice title="This task is for somebody else">{audienceOf(task)}.</Notice>}
      {task.mayComplete &&
        (task.type === "approval" ? <Approval key={task.key} task={task} /> : <Answer key={task.key} task={task} />)}
      <p className="hint">
        Part of {mayOpenRun ? <Link href={path`/runs/${task.namespace}/${task.runId}`}>{run}</Link> : run}
      </p>
    </>
  );
}

export function TaskPage({ namespace, runId, token }: { namespace: string; runId: string; token: string }) {
  const { data, error } = useApi("GetHumanTask", { namespace, run_id: runId, token }, { everyMs: 3000 });
  const closed = error instanceof ApiError && error.code === "not_found";
  const task = closed ? undefined : data?.task;
  const description = task && (
    <>
      {audienceOf(task)} · created <Time ms={task.createdMs} />
      {task.deadlineMs !== "0" && (
        <>
          {" "}
          · due <Time ms={task.deadlineMs} />
        </>
      )}
    </>
  );
  return (
    <div className="task-page">
      <Page
        title={task ? titleOf(task) : "Task"}
        crumbs={[["Tasks", "/tasks"]]}
        description={description}
        actions={task && <Assignment task={task} />}
      >
        {closed ? (
          <Empty
            icon={CircleCheck}
            title="This task is no longer open"
            action={<LinkButton href="/tasks">Show your tasks</LinkButton>}
          >
            It was completed, or it is no longer needed.
          </Empty>
        ) : (
          // A failed refresh must not discard what the user has typed.
          <Async of={{ data: task, error: task ? undefined : error }}>{(open) => <Body task={open} />}</Async>
        )}
      </Page>
    </div>
  );
}
