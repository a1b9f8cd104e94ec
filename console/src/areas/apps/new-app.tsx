import { Lock } from "lucide-react";
import { useMemo } from "react";
import { useNamespace, usePermissions } from "@/api";
import { Card, Empty, Loading, navigate, Page, path, Tabs } from "@/ui";
import { useDraft } from "./drafts";
import { FollowForm } from "./git";
import { NameFields } from "./name-fields";
import { COMPOSE_FILE, type Content, composeFileOf } from "./project-files";
import { type Change, Review } from "./review";

const PASTED = "compose.yaml";

function isNamed(files: Record<string, Content>): boolean {
  const naming = /^(name:|COMPOSE_PROJECT_NAME=)/m;
  return Object.keys(files).some(
    (name) => (name === ".env" || COMPOSE_FILE.test(name)) && naming.test(`${files[name]}`),
  );
}

function FromFiles() {
  const { target } = useNamespace();
  const blank = useMemo(
    (): Change => ({ files: { [PASTED]: "" }, omitted: [], namespace: target, name: "", revision: 0 }),
    [target],
  );
  const [draft, setDraft] = useDraft<Change>("new");
  const change = draft ?? blank;
  const edit = (changes: Partial<Change>) => setDraft({ ...change, ...changes });
  return (
    <Review
      change={change}
      ready={Object.values(change.files).some((content) => content?.length)}
      editor={{
        ...change,
        hasVariables: true,
        onChange: (files) => edit({ files: { ...change.files, ...files } }),
        onDropped({ directory, files, omitted }) {
          const kept = directory
            ? []
            : Object.entries(change.files).filter(
                ([name, content]) => content !== "" && !(composeFileOf(files) && COMPOSE_FILE.test(name)),
              );
          const all = { ...Object.fromEntries(kept), ...files };
          const hasSource = Object.keys(all).some((each) => each !== ".env");
          const suggested = isNamed(all) ? "" : directory.toLowerCase().replace(/[^a-z0-9_-]/g, "");
          edit({
            files: hasSource ? all : { [PASTED]: "", ...all },
            omitted: directory ? omitted : [...change.omitted.filter((each) => !(each in files)), ...omitted],
            name: change.name || suggested,
          });
        },
      }}
      fields={
        <NameFields value={change} onChange={edit} hint="Replaces the file's name. Manifests need one to be an app." />
      }
      onDiscard={draft && (() => setDraft(undefined))}
      onApplied={({ resources }) => {
        setDraft(undefined);
        const app = resources.find(({ kind }) => kind === "App");
        if (app) navigate(path`/apps/${app.namespace}/${app.name}`);
      }}
    />
  );
}

export function NewAppPage() {
  const { target } = useNamespace();
  const allowed = usePermissions();
  const fromGit = (
    <div className="follow-form">
      <Card>
        <FollowForm />
      </Card>
    </div>
  );
  return (
    <Page title="New app" crumbs={[["Apps", "/"]]}>
      {!allowed && <Loading />}
      {allowed?.has("ApplyWorkloads") && (
        <Tabs
          tabs={[
            { id: "files", label: "From files", content: <FromFiles /> },
            { id: "git", label: "From a git repository", content: fromGit },
          ]}
        />
      )}
      {allowed?.has("ApplyWorkloads") === false && (
        <Empty icon={Lock} title={`You may not deploy to namespace ${target}`}>
          It needs the operator role. Select another namespace, or ask an administrator.
        </Empty>
      )}
    </Page>
  );
}
