// The queue of uploads. It lives outside the page, so uploads go on while the user looks at something else.
import { X } from "lucide-react";
import { csrfToken, refresh } from "@/api";
import { Store, useStore } from "@/api/store";
import { Badge, Button, Card, ErrorText, formatBytes, IconButton, Meter, plural, toastError } from "@/ui";
import { type BucketName, exists, type ObjectName, putObject } from "./object-api";

interface Upload {
  id: number;
  name: ObjectName;
  file: File;
  /** "exists": it waits for the user's consent to replace an object. */
  state: "queued" | "sending" | "exists" | "failed" | "done";
  replace: boolean;
  sentBytes: number;
  error?: unknown;
  abort: AbortController;
}

const AT_ONCE = 2;
const QUEUE_MAX = 500;
const FILE_BYTES_MAX = 5 * 2 ** 30;

const uploads = new Store<Upload[]>([]);
let nextId = 0;

function isActive({ state }: Upload): boolean {
  return state === "queued" || state === "sending";
}

function change(id: number, changes: Partial<Upload>): void {
  uploads.set(uploads.get().map((upload) => (upload.id === id ? { ...upload, ...changes } : upload)));
}

function remove(test: (upload: Upload) => boolean): void {
  for (const upload of uploads.get().filter(test)) upload.abort.abort();
  uploads.set(uploads.get().filter((upload) => !test(upload)));
}

addEventListener("beforeunload", (event) => uploads.get().some(isActive) && event.preventDefault());
csrfToken.subscribe(() => csrfToken.get() || remove(() => true));

async function transfer({ id, name, file, replace, abort: { signal } }: Upload): Promise<Upload["state"]> {
  if (file.size > FILE_BYTES_MAX) {
    throw new Error(`it is larger than ${formatBytes(FILE_BYTES_MAX)}; upload it with \`cloudlessctl bucket cp\``);
  }
  // A dropped directory arrives as a file that cannot be read.
  await file
    .slice(0, 1)
    .arrayBuffer()
    .catch(() => {
      throw new Error("it cannot be read; upload a directory with `cloudlessctl bucket cp`");
    });
  if (!replace && (await exists(name, signal))) return "exists";
  await putObject(name, file, (sentBytes) => change(id, { sentBytes }), signal);
  return "done";
}

function advance(): void {
  const all = uploads.get();
  const free = AT_ONCE - all.filter(({ state }) => state === "sending").length;
  for (const upload of all.filter(({ state }) => state === "queued").slice(0, free)) {
    change(upload.id, { state: "sending", sentBytes: 0, error: undefined });
    transfer(upload)
      .then(
        (state) => change(upload.id, { state }),
        (error: unknown) => change(upload.id, { state: "failed", error }),
      )
      .finally(advance);
  }
  if (!all.some(isActive)) refresh();
}

export function enqueue(place: BucketName, prefix: string, files: File[]): void {
  const kept = uploads.get().filter(({ state }) => state !== "done");
  if (kept.length + files.length > QUEUE_MAX) {
    toastError(new Error(`at most ${QUEUE_MAX} uploads may wait; upload more with \`cloudlessctl bucket cp\``));
    return;
  }
  const added = files.map((file): Upload => {
    const name = { ...place, key: prefix + file.name };
    return { id: nextId++, name, file, state: "queued", replace: false, sentBytes: 0, abort: new AbortController() };
  });
  uploads.set([...kept, ...added]);
  advance();
}

function UploadRow({ upload }: { upload: Upload }) {
  const { id, name, file, state, sentBytes } = upload;
  const again = () => {
    change(id, { state: "queued", replace: upload.replace || state === "exists" });
    advance();
  };
  return (
    <li className="upload">
      <div className="grow">
        <p className="truncate">
          {name.key} <span className="muted">{formatBytes(file.size)}</span>
        </p>
        {state === "failed" && (
          <div className="text-danger" role="alert">
            <ErrorText error={upload.error} />
          </div>
        )}
        {state === "exists" && (
          <p className="text-warn" role="alert">
            An object of this name exists.
          </p>
        )}
      </div>
      {isActive(upload) && <Meter label={`Upload of ${name.key}`} value={sentBytes} max={file.size} tone="info" />}
      {state === "done" && <Badge tone="ok">Uploaded</Badge>}
      {(state === "exists" || state === "failed") && (
        <Button small onClick={again}>
          {state === "exists" ? "Replace" : "Retry"}
        </Button>
      )}
      <IconButton
        icon={X}
        label={`${isActive(upload) ? "Cancel" : "Dismiss"} the upload of ${name.key}`}
        onClick={() => remove((each) => each.id === id)}
      />
    </li>
  );
}

export function Uploads({ namespace, bucket }: BucketName) {
  const isOwn = ({ name }: Upload) => name.namespace === namespace && name.bucket === bucket;
  const own = useStore(uploads).filter(isOwn);
  if (!own.length) return null;
  const done = own.filter(({ state }) => state === "done").length;
  return (
    <Card
      title={
        <span role="status">
          {done} of {plural(own.length, "file")} uploaded
        </span>
      }
      actions={
        <Button variant="ghost" small onClick={() => remove(isOwn)}>
          {own.some(isActive) ? "Cancel all" : "Clear"}
        </Button>
      }
      flush
    >
      <ul className="list uploads">
        {own.map((upload) => (
          <UploadRow key={upload.id} upload={upload} />
        ))}
      </ul>
    </Card>
  );
}
