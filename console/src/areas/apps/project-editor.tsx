// One file of a project at a time, with its .env always in view below.
import { FilePlus2, FileUp, FolderUp, Trash2 } from "lucide-react";
import { type Ref, useImperativeHandle, useRef, useState } from "react";
import { flushSync } from "react-dom";
import {
  Confirm,
  Empty,
  Menu,
  maskText,
  plural,
  Select,
  ShowValues,
  TextField,
  toastError,
  useValuesShown,
} from "@/ui";
import { type Dropped, DropZone, FileButton } from "@/ui/file-drop";
import type { Problem } from "./deploy-outcome";
import { type EditorHandle, ManifestEditor } from "./manifest-editor";
import { COMPOSE_FILE, type Content, readProject } from "./project-files";

const ENV = ".env";
const PLACEHOLDER = `# Paste a Compose file or manifests,
# or drop the project's directory.
name: hello
services:
  web:
    image: nginx:alpine
    ports: ["8080:80"]`;

export interface ProjectHandle {
  show(problem: Problem): void;
}

interface EditorProps {
  ref?: Ref<ProjectHandle>;
  /** The first one is selected at first. */
  files: Record<string, Content>;
  omitted?: string[];
  /** Whether .env has a meaning. */
  hasVariables: boolean;
  /** The files are an app's, not the user's own input, so their values are hidden at first. */
  stored?: boolean;
  marks?: (Problem & { tone: "danger" | "warn" })[];
  /** Absent: it is read-only. */
  onChange?(changes: Record<string, Content>): void;
  onDropped?(project: Awaited<ReturnType<typeof readProject>>): void;
}

function AddFile({ onAdd, onClose }: { onAdd(path: string): void; onClose(): void }) {
  const [path, setPath] = useState("");
  const onConfirm = async () => onAdd(path.trim().replace(/^(\.\/)+/, ""));
  return (
    <Confirm title="Add a file" action="Add" onConfirm={onConfirm} onClose={onClose}>
      <TextField
        label="Path"
        hint="In the project, such as conf/nginx.conf."
        required
        value={path}
        onChange={setPath}
      />
    </Confirm>
  );
}

export function ProjectEditor({
  ref,
  files,
  omitted = [],
  hasVariables,
  stored,
  marks = [],
  onChange,
  onDropped,
}: EditorProps) {
  const paths = Object.keys(files).filter((path) => files[path] !== null && !(hasVariables && path === ENV));
  const [chosen, choose] = useState("");
  const [adding, setAdding] = useState(false);
  const path = paths.includes(chosen) ? chosen : (paths.find((each) => COMPOSE_FILE.test(each)) ?? paths[0] ?? "");
  const [shown, show] = useValuesShown();
  const hidden = stored && !shown;
  const main = useRef<EditorHandle>(null);
  const env = useRef<EditorHandle>(null);
  useImperativeHandle(ref, () => ({
    show({ file, line }) {
      flushSync(() => show(true));
      if (hasVariables && file === ENV) return env.current?.show(line);
      flushSync(() => choose(file));
      main.current?.show(line);
    },
  }));
  const onFiles = (dropped: Dropped) => void readProject(dropped).then(onDropped).catch(toastError);
  const edit = (name: string, text: string) => {
    if (hidden) show(true); // an empty file can be edited at once
    onChange?.({ [name]: text });
  };
  const editor = (name: string, handle: Ref<EditorHandle>, label: string, placeholder: string) => {
    const content = files[name] ?? "";
    if (typeof content !== "string") return <Empty title="This file is not text" />;
    return (
      <ManifestEditor
        key={name}
        ref={handle}
        label={label}
        placeholder={onChange ? placeholder : ""}
        value={hidden ? maskText(content) : content}
        marks={marks.filter(({ file }) => file === name)}
        onChange={onChange && !(hidden && content) ? (text) => edit(name, text) : undefined}
      />
    );
  };
  const content = (
    <div className="stack project">
      <div className="toolbar">
        <div className="grow">
          {paths.length > 1 ? (
            <Select label="File" value={path} options={paths} onChange={choose} />
          ) : (
            <span className="strong">{path}</span>
          )}
        </div>
        {stored && <ShowValues label={onChange && "Show values and edit"} />}
        {onChange && !hidden && (
          <>
            <FileButton icon={FileUp} multiple onFiles={(each) => onFiles(each.map((file) => [file.name, file]))}>
              Files
            </FileButton>
            <FileButton
              icon={FolderUp}
              directory
              onFiles={(each) => onFiles(each.map((file) => [file.webkitRelativePath, file]))}
            >
              Directory
            </FileButton>
            <Menu
              label="More file actions"
              items={[
                { label: "Add a file", icon: FilePlus2, onSelect: () => setAdding(true) },
                paths.length > 1 && {
                  label: `Remove ${path}`,
                  icon: Trash2,
                  onSelect: () => onChange({ [path]: null }),
                },
              ]}
            />
          </>
        )}
      </div>
      {editor(path, main, "Source", paths.length > 1 ? "" : PLACEHOLDER)}
      {omitted.length > 0 && (
        <p className="hint">
          Left out for their size or number: {omitted.slice(0, 3).join(", ")}
          {omitted.length > 3 && ` and ${plural(omitted.length - 3, "more file")}`}.
        </p>
      )}
      {hasVariables && (
        <div className="stack project project-env">
          <p className="strong">
            Variables <span className="muted">.env</span>
          </p>
          {editor(ENV, env, "Variables", "NAME=value")}
        </div>
      )}
    </div>
  );
  if (!onChange) return content;
  return (
    <DropZone hint="Drop files, or the project's directory" onTree={onFiles}>
      {content}
      {adding && (
        <AddFile
          onClose={() => setAdding(false)}
          onAdd={(added) => {
            onChange({ [added]: files[added] ?? "" });
            choose(added);
          }}
        />
      )}
    </DropZone>
  );
}
