// Apps that follow a git repository: their settings, and the state of their latest commit.
import { useMutation } from "@tanstack/react-query";
import { RefreshCw } from "lucide-react";
import { type FormEvent, useState } from "react";
import { call, refresh, request, useAction, useCan, useNamespace } from "@/api";
import {
  Button,
  Card,
  CodeBlock,
  Confirm,
  Dialog,
  ErrorNotice,
  KeyValue,
  Message,
  maskText,
  Notice,
  navigate,
  path,
  ShowValues,
  TextArea,
  TextField,
  Time,
  toast,
  useValuesShown,
} from "@/ui";
import { nameOf, type ResourceName } from "@/ui/resource";
import type { App } from "../home/app-facts";
import { type Difference, Diffs } from "./diff";
import { useDraft } from "./drafts";
import { NameFields } from "./name-fields";

interface Follow extends ResourceName {
  url: string;
  branch: string;
  path: string;
  token: string;
  /** Absent: they stay. */
  variables?: string;
}

function nameFrom(url: string): string {
  const last =
    url
      .replace(/(\.git)?\/*$/, "")
      .split(/[/:]/)
      .at(-1) ?? "";
  return last.toLowerCase().replace(/[^a-z0-9]+/g, "-");
}

/** Settings are a few unordered lines, so it lists those that go and those that come. */
function difference(name: string, before: string[], after: string[]): Difference[] {
  const only = (mark: string, these: string[], those: string[]) =>
    these.filter((line) => line && !those.includes(line)).map((line) => mark + line);
  const lines = [...only("-", before, after), ...only("+", after, before)];
  return lines.length ? [{ name, change: "changed", lines }] : [];
}

function settingsOf({ url, branch, path, token }: Follow): string[] {
  return [`url: ${url}`, branch && `branch: ${branch}`, path && `path: ${path}`, token && "token: (new)"];
}

/** Without `app` it creates one. `variables` are those of the app's current revision. */
export function FollowForm({ app, variables }: { app?: App; variables?: string }) {
  const hidden = !useValuesShown()[0] && !!variables;
  const { target } = useNamespace();
  const { url = "", branch = "", path: directory = "" } = app?.spec?.git ?? {};
  const named = app ? nameOf(app) : { namespace: target, name: "" };
  const stored: Follow = { ...named, url, branch, path: directory, token: "" };
  const [draft, setDraft] = useDraft<Follow>(`git ${app ? `${named.namespace}/${named.name}` : ""}`);
  const form = draft ?? stored;
  const edit = (changes: Partial<Follow>) => setDraft({ ...form, ...changes });
  const opened = ({ namespace, name }: ResourceName) => navigate(path`/apps/${namespace}/${name}`);
  const follow = useMutation({
    mutationFn: (asked: Follow) =>
      request<{ deployKey: string }>("POST", "/console/app:follow", { body: { ...asked, isNew: !app } }),
    onSuccess({ deployKey }, asked) {
      setDraft(undefined);
      refresh();
      toast(`${asked.name} follows the repository`);
      if (!deployKey) opened(asked);
    },
  });
  const submit = (event: FormEvent) => {
    event.preventDefault();
    follow.mutate(form);
  };
  const lines = (text = variables ?? "") => text.split("\n");
  const changes = [
    ...difference("Repository", settingsOf(stored), settingsOf(form)),
    ...difference("Variables", lines(), lines(form.variables)),
  ];
  return (
    <>
      <form className="stack" onSubmit={submit}>
        <TextField
          label="Repository"
          hint="https://HOST/PATH, or git@HOST:PATH to get a deploy key. Each new commit is applied with your rights."
          required
          value={form.url}
          onChange={(url) => edit({ url, name: !app && form.name === nameFrom(form.url) ? nameFrom(url) : form.name })}
        />
        {!app && <NameFields value={form} onChange={edit} />}
        <div className="field-row">
          <TextField
            label="Branch"
            placeholder="The default"
            value={form.branch}
            onChange={(branch) => edit({ branch })}
          />
          <TextField label="Directory" placeholder="The top" value={form.path} onChange={(path) => edit({ path })} />
        </div>
        <TextField
          label="Access token"
          type="password"
          hint={
            app?.spec?.git?.credentialsSecret ? "Empty: the credentials stay." : "For a private repository over HTTPS."
          }
          value={form.token}
          onChange={(token) => edit({ token })}
        />
        <TextArea
          label="Variables"
          hint={`Appended to the project's .env.${app ? " An edit replaces all that were entered before." : ""}`}
          className="mono"
          placeholder="NAME=value"
          readOnly={hidden}
          value={hidden ? maskText(form.variables ?? variables ?? "") : (form.variables ?? variables ?? "")}
          onChange={(text) => edit({ variables: text })}
        />
        {variables && (
          <div className="row">
            <ShowValues label="Show values and edit" />
          </div>
        )}
        {app && <Diffs of={changes} />}
        <ErrorNotice error={follow.error} />
        <div className="row">
          <Button type="submit" variant="primary" busy={follow.isPending} disabled={!draft}>
            {app ? "Apply" : "Deploy"}
          </Button>
          {draft && <Button onClick={() => setDraft(undefined)}>Discard changes</Button>}
        </div>
      </form>
      {follow.data?.deployKey && (
        <Dialog title="Add this deploy key" onClose={() => opened(follow.variables)}>
          <p>Give it read access to the repository; the app starts then. It is not shown again.</p>
          <CodeBlock text={follow.data.deployKey} label="deploy key" wrap />
        </Dialog>
      )}
    </>
  );
}

export function GitCard({ app }: { app: App }) {
  const target = nameOf(app);
  const { url, branch, tag } = app.spec?.git ?? {};
  const { commit, phase, message, blocked, fetchError, changedAtMs } = app.git ?? {};
  const sync = useAction("SyncApp", { done: "Fetching the repository" });
  const [approving, setApproving] = useState<string>();
  const maySync = useCan("SyncApp", target.namespace);
  const actions = maySync && (
    <>
      {phase === "Waiting" && <Button onClick={() => setApproving(commit?.id)}>Approve</Button>}
      <Button icon={RefreshCw} busy={sync.isPending} onClick={() => sync.mutate(target)}>
        Sync now
      </Button>
    </>
  );
  return (
    <Card title="Repository" actions={actions}>
      <div className="stack">
        {[blocked || fetchError, (phase === "Failed" || phase === "Waiting") && message].map(
          (text) =>
            text && (
              <Notice key={text} tone="warn">
                <Message className="lines" text={text} />
              </Notice>
            ),
        )}
        <KeyValue
          items={[
            ["Follows", [url, branch || tag].filter(Boolean).join(", ")],
            ["Latest commit", commit?.id && `${commit.id.slice(0, 7)} ${commit.subject}`],
            ["State", phase || "Not fetched yet"],
            ["Since", <Time key="since" ms={changedAtMs} />],
          ]}
        />
      </div>
      {approving && (
        <Confirm
          title={`Apply commit ${approving.slice(0, 7)}?`}
          action="Apply and lose this data"
          danger
          onClose={() => setApproving(undefined)}
          onConfirm={() => call("ApproveAppCommit", { ...target, commit: approving })}
        >
          <Message text={message ?? ""} />
        </Confirm>
      )}
    </Card>
  );
}
