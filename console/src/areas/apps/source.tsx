// The files and variables of an app's current revision, and a draft of changes to them.
import { useQuery } from "@tanstack/react-query";
import { useMemo } from "react";
import { request } from "@/api";
import { Async, Button, Card, Empty, Message, Notice, setParams, toast } from "@/ui";
import { keyOf, nameOf } from "@/ui/resource";
import type { App } from "../home/app-facts";
import type { Problem } from "./deploy-outcome";
import { useDraft } from "./drafts";
import { FollowForm } from "./git";
import { ProjectEditor } from "./project-editor";
import { type Content, composeFileOf } from "./project-files";
import { type Change, Review } from "./review";

interface Source {
  /** `text` is null for a binary file. */
  files: { name: string; text: string | null }[];
  /** Why the console cannot change the files; empty: it can. */
  readOnly: string;
  warnings: Problem[];
}

// As in cloudless/resources/app/git.py.
const GIT_VARIABLES = ".env.follow";

function filesOf({ files }: Source): Record<string, Content> {
  return Object.fromEntries(files.map(({ name, text }) => [name, text ?? new Uint8Array()]));
}

function Editable({ app, source, revision }: { app: App; source: Source; revision: number }) {
  const { namespace, name } = nameOf(app);
  const [draft, setDraft] = useDraft<Change>(keyOf(app));
  const blank = useMemo(() => ({ namespace, name, revision, files: {}, omitted: [] }), [namespace, name, revision]);
  const change: Change = draft ?? blank;
  const stored = filesOf(source);
  const edit = (changes: Record<string, Content>, omitted = change.omitted) => {
    const differing = Object.entries({ ...change.files, ...changes }).filter(
      ([path, each]) => each !== (stored[path] ?? null),
    );
    const isDraft = differing.length || omitted.length;
    setDraft(isDraft ? { ...change, files: Object.fromEntries(differing), omitted } : undefined);
  };
  return (
    <>
      {change.revision !== revision && (
        <Notice tone="warn" title={`The app has changed from revision ${change.revision} to ${revision}`}>
          <div className="row">
            <p className="grow">Your draft replaces whole files, so check in its plan that it undoes nothing.</p>
            <Button onClick={() => setDraft({ ...change, revision })}>Keep my draft</Button>
          </div>
        </Notice>
      )}
      <Review
        change={change}
        known={source.warnings}
        ready={change.revision === revision}
        editor={{
          files: { ...stored, ...change.files },
          omitted: change.omitted,
          stored: true,
          hasVariables: app.history.at(-1)?.sourceType === "compose",
          onChange: edit,
          onDropped({ files, omitted }) {
            // The app reads only the Compose file that it was applied from.
            const [given, own] = [composeFileOf(files), composeFileOf(stored)];
            edit(
              given && own && !(own in files) ? { ...files, [given]: null, [own]: files[given] ?? null } : files,
              omitted,
            );
          },
        }}
        onDiscard={draft && (() => setDraft(undefined))}
        onApplied={() => {
          setDraft(undefined);
          toast(`Applied ${name}`);
          setParams({ tab: "" });
        }}
      />
    </>
  );
}

function Fixed({ app, source }: { app: App; source: Source | undefined }) {
  const { [GIT_VARIABLES]: variables, ...files } = source ? filesOf(source) : {};
  const editor = source && (
    <div className="stack">
      <Notice tone="neutral">
        <Message text={source.readOnly} />
      </Notice>
      <ProjectEditor files={files} hasVariables={false} stored />
    </div>
  );
  if (!app.spec?.git?.url) return editor || <Empty title="Nothing was applied yet" />;
  return (
    <div className="columns">
      <Card title="Repository and variables">
        <FollowForm app={app} variables={typeof variables === "string" ? variables : undefined} />
      </Card>
      {editor}
    </div>
  );
}

export function AppSource({ app }: { app: App }) {
  const revision = Number(app.history.at(-1)?.number ?? 0);
  const body = { ...nameOf(app), revision };
  const source = useQuery({
    queryKey: ["session", "app source", body, app.createdAtMs, app.spec?.git?.url], // a revision never changes
    queryFn: ({ signal }) => request<Source>("POST", "/console/app:source", { body, signal }),
    enabled: revision > 0,
    staleTime: Infinity,
  });
  if (!revision) return <Fixed app={app} source={undefined} />;
  return (
    <Async of={source}>
      {(data) =>
        data.readOnly ? <Fixed app={app} source={data} /> : <Editable app={app} source={data} revision={revision} />
      }
    </Async>
  );
}
