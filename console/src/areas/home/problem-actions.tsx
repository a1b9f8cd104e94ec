// The buttons for the next step of a problem. The coordinator states each call; see cloudless/problems/actions.py.
import { useState } from "react";
import { call, type Input, type Rpc, refresh, type Schema, usePermissions } from "@/api";
import { Button, Confirm, Message, toast, toastError } from "@/ui";

type Problem = Schema<"Problem">;
type Action = Schema<"ProblemAction">;

async function perform({ rpc, request: stated }: Action, consents: Record<string, true | undefined> = {}) {
  const request = stated as { name?: string; metadata?: { name: string } };
  // The route of a put has the name of its resource.
  const input = { ...request, ...consents, name: request.name ?? request.metadata?.name };
  await call(rpc as Rpc, input as Input<Rpc>);
}

interface Props {
  problem: Problem;
  /** What the problem is about, for the dialog and the toast. */
  subject: string;
}

export function ProblemActions({ problem, subject }: Props) {
  const here = usePermissions(problem.namespace || "*");
  const [asking, ask] = useState<Action>();
  const [busy, setBusy] = useState("");
  const offered = problem.actions.filter(({ rpc }) => here?.has(rpc));
  const done = ({ label }: Action) => `Requested: ${label.toLowerCase()}`;
  const start = (action: Action) => {
    if (action.warning) return ask(action);
    setBusy(action.label);
    perform(action)
      .then(() => toast(done(action)), toastError)
      .finally(() => {
        setBusy("");
        refresh();
      });
  };
  if (!offered.length && !asking) return null;
  return (
    <div className="row problem-actions">
      {offered.map((action) => (
        <Button key={action.label} small busy={busy === action.label} onClick={() => start(action)}>
          {action.label}
        </Button>
      ))}
      {asking && (
        <Confirm
          title={`${asking.label}?`}
          action={asking.label}
          danger={asking.destructive}
          done={done(asking)}
          onClose={() => ask(undefined)}
          onConfirm={(eraseData, allowWider) => perform(asking, { eraseData, allowWider })}
        >
          <Message text={`${subject}: ${problem.cause}`} />
          <p className="strong">{asking.warning}</p>
        </Confirm>
      )}
    </div>
  );
}
