// Paste or drop a manifest, see its plan, and apply it. The text may hold secrets, so it is in neither URL nor storage.
import { useMutation } from "@tanstack/react-query";
import { ClipboardList, FileUp, Lock } from "lucide-react";
import { type FormEvent, useRef, useState } from "react";
import { refresh, request, useNamespace, useNamespaces, usePermissions } from "@/api";
import {
  Button,
  Card,
  Checkbox,
  Empty,
  ErrorNotice,
  formatBytes,
  Loading,
  Page,
  TextArea,
  TextField,
  toastError,
} from "@/ui";
import { DropZone, FileButton } from "@/ui/file-drop";
import { Applied, isRefused, type Outcome, Plan, Problems } from "./deploy-outcome";
import { type EditorHandle, ManifestEditor } from "./manifest-editor";

const FILE_BYTES_MAX = 1 << 20;

interface DeployForm {
  text: string;
  namespace: string;
  project: string;
  variables: string;
  erase?: boolean;
}

function variablesOf(text: string): Record<string, string> {
  const pairs = text.split("\n").flatMap((line, index) => {
    if (/^\s*(#|$)/.test(line)) return [];
    const [, name, value = ""] = /^\s*([A-Za-z_]\w*)=(.*)$/.exec(line) ?? [];
    if (!name) throw new Error(`line ${index + 1} of the variables is not of the form NAME=value`);
    return [[name, value.replace(/^(["'])(.*)\1$/, "$2")]];
  });
  return Object.fromEntries(pairs);
}

function Deploy() {
  const { target } = useNamespace();
  const namespaces = useNamespaces();
  const [draft, setDraft] = useState<DeployForm>({ text: "", namespace: target, project: "", variables: "" });
  const editor = useRef<EditorHandle>(null);
  const results = useRef<HTMLDivElement>(null);
  const step = useMutation({
    mutationFn: async (verb: "plan" | "apply") =>
      request<Outcome>("POST", `/console/manifests:${verb}`, {
        body: { ...draft, variables: variablesOf(draft.variables) },
      }),
    onSettled(_outcome, _error, verb) {
      if (verb === "apply") refresh();
      results.current?.focus();
    },
  });
  // A plan is valid only for the input that it was made from.
  const edit = (changes: Partial<DeployForm>) => {
    setDraft((current) => ({ ...current, erase: undefined, ...changes }));
    step.reset();
  };
  const load = async ([file, ...more]: File[]) => {
    if (!file) return;
    if (more.length) throw new Error("drop one file at a time");
    if (file.size > FILE_BYTES_MAX) {
      throw new Error(
        `${file.name} is larger than ${formatBytes(FILE_BYTES_MAX)}; apply it with \`cloudlessctl apply -f\``,
      );
    }
    edit({ text: (await file.text()).replaceAll("\r\n", "\n") });
  };
  const onFiles = (files: File[]) => void load(files).catch(toastError);
  const submit = (event: FormEvent) => {
    event.preventDefault();
    step.mutate("plan");
  };

  const outcome = step.data;
  const applicable = outcome && step.variables === "plan" && !isRefused(outcome);
  const marks = [
    ...(outcome?.warnings ?? []).map(({ line }) => ({ line, tone: "warn" as const })),
    ...(outcome?.problems ?? []).map(({ line }) => ({ line, tone: "danger" as const })),
  ];
  return (
    <div className="columns">
      <form className="stack" onSubmit={submit}>
        <DropZone hint="Drop the file here" onFiles={onFiles}>
          <ManifestEditor ref={editor} value={draft.text} marks={marks} onChange={(text) => edit({ text })} />
        </DropZone>
        <div className="field-row">
          <TextField
            label="Into namespace"
            hint="For resources that name none."
            list="deploy-namespaces"
            required
            value={draft.namespace}
            onChange={(namespace) => edit({ namespace })}
          />
          <TextField
            label="Compose project"
            hint="Optional; replaces the file's name."
            value={draft.project}
            onChange={(project) => edit({ project })}
          />
        </div>
        <datalist id="deploy-namespaces">
          {namespaces.map((name) => (
            <option key={name} value={name} />
          ))}
        </datalist>
        <details className="deploy-variables">
          <summary>Compose variables</summary>
          <TextArea
            label="Variables"
            hint="One NAME=value per line."
            className="mono"
            value={draft.variables}
            onChange={(variables) => edit({ variables })}
          />
        </details>
        {(draft.erase || outcome?.resources.some(({ error }) => error?.reason === "DataAtStake")) && (
          <Checkbox
            label="Erase the data that the plan names"
            checked={!!draft.erase}
            onChange={(erase) => edit({ erase })}
          />
        )}
        <div className="row">
          <Button
            type="submit"
            variant={applicable ? "default" : "primary"}
            disabled={!draft.text.trim() || step.isPending}
          >
            Show plan
          </Button>
          <FileButton icon={FileUp} onFiles={onFiles}>
            Open a file
          </FileButton>
        </div>
      </form>
      <div ref={results} className="stack deploy-results" tabIndex={-1}>
        <ErrorNotice error={step.error} />
        {step.isPending && (
          <Card>
            <Loading />
          </Card>
        )}
        {step.isIdle && (
          <Card>
            <Empty icon={ClipboardList} title="No plan yet">
              The plan shows what would change, and on which nodes replicas would start. Nothing changes until you apply
              it.
            </Empty>
          </Card>
        )}
        {outcome && step.variables === "apply" && <Applied outcome={outcome} />}
        {outcome && <Problems outcome={outcome} onLine={(line) => editor.current?.show(line)} />}
        {outcome && step.variables === "plan" && (
          <Plan
            outcome={outcome}
            action={
              applicable && (
                <Button variant="primary" onClick={() => step.mutate("apply")}>
                  Apply
                </Button>
              )
            }
          />
        )}
      </div>
    </div>
  );
}

export function DeployPage() {
  const { target } = useNamespace();
  const allowed = usePermissions();
  return (
    <Page title="Deploy" crumbs={[["Workloads", "/workloads"]]}>
      {!allowed && <Loading />}
      {allowed?.has("ApplyWorkloads") && <Deploy />}
      {allowed?.has("ApplyWorkloads") === false && (
        <Empty icon={Lock} title={`You may not deploy to namespace ${target}`}>
          It needs the operator role. Select another namespace, or ask an administrator.
        </Empty>
      )}
    </Page>
  );
}
