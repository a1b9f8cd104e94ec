// An app's revisions, what each one changed, and the way back.
import { useQuery } from "@tanstack/react-query";
import { Undo2 } from "lucide-react";
import { useState } from "react";
import { call, request, type Schema, useCan } from "@/api";
import { Async, Button, Card, Checkbox, Confirm, Empty, Notice, Tag, Time, useParam } from "@/ui";
import { nameOf } from "@/ui/resource";
import type { App } from "../home/app-facts";
import { type Difference, Diffs } from "./diff";

type Revision = Schema<"AppRevision">;

function useDifferences(app: App, from: Revision, to: Revision) {
  const body = { ...nameOf(app), before: Number(from.number), revision: Number(to.number) };
  return useQuery({
    queryKey: ["session", "app diff", body, app.createdAtMs], // revisions never change
    queryFn: ({ signal }) => request<{ diffs: Difference[] }>("POST", "/console/app:diff", { body, signal }),
    staleTime: Infinity,
  });
}

function Changes({ app, from, to }: { app: App; from: Revision; to: Revision }) {
  return (
    <Async of={useDifferences(app, from, to)}>
      {({ diffs }) =>
        diffs.length ? <Diffs of={diffs} /> : <p className="muted">The files, variables and images are the same.</p>
      }
    </Async>
  );
}

function RollbackDialog({ app, to, onClose }: { app: App; to: Revision; onClose(): void }) {
  const target = nameOf(app);
  const current = app.history.at(-1) ?? to;
  const trial = { ...target, number: to.number, dryRun: true, eraseData: true, allowWider: true };
  const [allowWider, setAllowWider] = useState(false);
  const planned = useQuery({
    queryKey: ["session", "rollback plan", trial, current.number],
    queryFn: ({ signal }) => call("RollbackApp", trial, signal),
    retry: false,
    gcTime: 0,
  });
  return (
    <Confirm
      title={`Roll ${target.name} back to revision ${to.number}?`}
      action="Roll back"
      wide
      disabled={useDifferences(app, current, to).isPending || planned.isPending}
      done={`Rolling ${target.name} back`}
      onClose={onClose}
      onConfirm={(eraseData) =>
        call("RollbackApp", { ...target, number: to.number, eraseData, allowWider, keepClosed: !allowWider })
      }
    >
      {to.failure && <Notice>This revision has failed: {to.failure}</Notice>}
      {planned.data?.plan?.findings.map(({ message, remedy }) => (
        <Notice key={message}>{remedy ? `${message}; ${remedy}` : message}</Notice>
      ))}
      {planned.data?.plan?.findings.some(({ reason }) => reason === "ReachWidened") && (
        <Checkbox
          label="Open this again; otherwise it stays as closed as it is now"
          checked={allowWider}
          onChange={setAllowWider}
        />
      )}
      <Changes app={app} from={current} to={to} />
      <p className="muted">Volumes keep their present data, which an older version may not be able to read.</p>
      {app.spec?.git?.url && <Notice>The next commit that changes this app replaces this revision.</Notice>}
    </Confirm>
  );
}

export function AppRevisions({ app }: { app: App }) {
  const { namespace } = nameOf(app);
  const revisions = app.history.toReversed();
  const [number, select] = useParam("revision", revisions[0]?.number);
  const [returning, setReturning] = useState<Revision>();
  const mayRead = useCan("GetAppContent", namespace);
  const mayReturn = useCan("RollbackApp", namespace);
  const index = revisions.findIndex((each) => each.number === number);
  const [selected, earlier] = revisions.slice(Math.max(index, 0));
  if (!selected) return <Empty title="Nothing was applied yet" />;
  return (
    <div className="columns">
      <Card title="Revisions" flush>
        <ul className="revisions" aria-label="Revisions">
          {revisions.map((revision, position) => (
            <li key={revision.number} aria-current={mayRead && revision === selected}>
              <button type="button" className="grow" disabled={!mayRead} onClick={() => select(revision.number)}>
                <span className="strong">Revision {revision.number}</span> {!position && <Tag>current</Tag>}{" "}
                {revision.failure && <Tag>failed</Tag>}
                <span className="muted">
                  {revision.commit?.id
                    ? `${revision.commit.id.slice(0, 7)} ${revision.commit.subject}`
                    : revision.cause}
                  , by {revision.actor.replace(/^user\//, "")}, <Time ms={revision.createdAtMs} />
                  {revision.failure && `: ${revision.failure}`}
                </span>
              </button>
              {mayReturn && position > 0 && (
                <Button
                  small
                  icon={Undo2}
                  aria-label={`Roll back to ${revision.number}`}
                  onClick={() => setReturning(revision)}
                >
                  Roll back
                </Button>
              )}
            </li>
          ))}
        </ul>
      </Card>
      {mayRead && (
        <Card title={`Changes of revision ${selected.number}`}>
          <div className="stack">
            {earlier ? (
              <Changes app={app} from={earlier} to={selected} />
            ) : (
              <p className="muted">There is no earlier revision to compare it with.</p>
            )}
          </div>
        </Card>
      )}
      {returning && <RollbackDialog app={app} to={returning} onClose={() => setReturning(undefined)} />}
    </div>
  );
}
