// The object browser. It lists and transfers objects, and never shows their contents.
import { useQuery } from "@tanstack/react-query";
import {
  ChevronLeft,
  ChevronRight,
  Download,
  File,
  Folder,
  FolderOpen,
  FolderPlus,
  Trash2,
  Upload,
} from "lucide-react";
import { useMemo, useState } from "react";
import { isRefusal } from "@/api/client";
import {
  Button,
  type Column,
  Confirm,
  Dialog,
  Empty,
  formatBytes,
  IconButton,
  Link,
  navigate,
  SearchInput,
  setParams,
  Table,
  TextField,
  timeColumn,
  toastError,
  useParam,
  withParams,
} from "@/ui";
import { DropZone, FileButton } from "@/ui/file-drop";
import { type BucketName, deleteObject, download, listObjects, type StoredObject } from "./object-api";
import { enqueue, Uploads } from "./uploads";

/** Without `size`, a prefix that is shown as a folder. */
type Entry = Pick<StoredObject, "key"> & Partial<StoredObject>;

export function folderHref(prefix: string): string {
  return withParams({ prefix, starts: "", page: "" });
}

export function Crumbs({ bucket, prefix }: { bucket: string; prefix: string }) {
  const names = prefix.match(/[^/]*\/|[^/]+$/g) ?? [];
  return (
    <nav className="object-path" aria-label="Folder">
      <Link href={folderHref("")}>{bucket}/</Link>
      {names.map((name, index) => {
        const upTo = names.slice(0, index + 1).join("");
        return (
          <Link key={upTo} href={folderHref(upTo)}>
            {name}
          </Link>
        );
      })}
    </nav>
  );
}

function FolderDialog({ prefix, onClose }: { prefix: string; onClose(): void }) {
  const [name, setName] = useState("");
  const open = () => {
    navigate(folderHref(`${prefix}${name.replace(/\/+$/, "")}/`));
    onClose();
  };
  return (
    <Dialog
      title="New folder"
      onClose={onClose}
      onSubmit={open}
      footer={
        <Button type="submit" variant="primary">
          Open
        </Button>
      }
    >
      <TextField
        label="Name"
        hint="A folder is a prefix of keys. It exists once you upload an object into it."
        required
        value={name}
        onChange={setName}
      />
    </Dialog>
  );
}

/** A listing has tokens only for going forward, so this remembers the way back. */
export function Paging({ next }: { next: string }) {
  const [page] = useParam("page");
  const [before, setBefore] = useState<Record<string, string>>({});
  if (!page && !next) return null;
  const forward = () => {
    setBefore({ ...before, [next]: page });
    setParams({ page: next });
  };
  return (
    <div className="row object-paging">
      <Button icon={ChevronLeft} disabled={!page} onClick={() => setParams({ page: before[page] ?? "" })}>
        {!page || page in before ? "Previous" : "First"}
      </Button>
      <Button disabled={!next} onClick={forward}>
        Next <ChevronRight />
      </Button>
    </div>
  );
}

function columnsOf(place: BucketName, prefix: string, onDelete: (key: string) => void): Column<Entry>[] {
  const nameOf = ({ key }: Entry) => key.slice(prefix.length) || key;
  const name = (entry: Entry) =>
    entry.size === undefined ? (
      <Link className="row-link object-name" href={folderHref(entry.key)} title={entry.key}>
        <Folder />
        <bdi>{nameOf(entry)}</bdi>
      </Link>
    ) : (
      <span className="object-name" title={entry.key}>
        <File />
        <bdi>{nameOf(entry)}</bdi>
      </span>
    );
  const actions = (entry: Entry) =>
    entry.size !== undefined && (
      <>
        <IconButton
          icon={Download}
          label={`Download ${nameOf(entry)}`}
          onClick={() => download({ ...place, key: entry.key }).catch(toastError)}
        />
        <IconButton icon={Trash2} label={`Delete ${nameOf(entry)}`} onClick={() => onDelete(entry.key)} />
      </>
    );
  return [
    { header: "Name", cell: name },
    {
      header: "Size",
      cell: ({ size }) => (size === undefined ? undefined : formatBytes(size)),
      width: 90,
      align: "right",
    },
    timeColumn("Modified", (entry) => entry.modifiedAtMs, { width: 110, value: undefined }),
    { header: "", cell: actions, width: 72 },
  ];
}

export function ObjectBrowser({ namespace, bucket }: BucketName) {
  const [prefix] = useParam("prefix");
  const [starts] = useParam("starts");
  const [pageToken] = useParam("page");
  const [deleting, setDeleting] = useState<string>();
  const [naming, setNaming] = useState(false);
  const place = useMemo(() => ({ namespace, bucket }), [namespace, bucket]);
  const query = { ...place, prefix: prefix + starts, pageToken };
  const { data, error } = useQuery({
    queryKey: ["objects", query],
    queryFn: ({ signal }) => listObjects(query, signal),
    refetchInterval: ({ state }) => !isRefusal(state.error) && 10_000,
    // Without a gateway the listing keeps failing, which is not a lost connection.
    retry: 2,
  });
  const entries = useMemo(
    (): Entry[] | undefined => data && [...data.prefixes.map((key) => ({ key })), ...data.objects],
    [data],
  );
  const columns = useMemo(() => columnsOf(place, prefix, setDeleting), [place, prefix]);
  const onFiles = (files: globalThis.File[]) => enqueue(place, prefix, files);
  return (
    <>
      <div className="toolbar">
        <Crumbs bucket={bucket} prefix={prefix} />
        <SearchInput
          label="Name starts with"
          value={starts}
          onChange={(text) => setParams({ starts: text, page: "" })}
        />
        <Button icon={FolderPlus} aria-label="New folder" onClick={() => setNaming(true)} />
        <FileButton variant="primary" icon={Upload} multiple onFiles={onFiles}>
          Upload
        </FileButton>
      </div>
      <Uploads {...place} />
      <Paging key={prefix + starts} next={data?.nextPageToken ?? ""} />
      <DropZone hint="Drop files to upload them here" onFiles={onFiles}>
        <Table
          label="objects"
          of={{ data: entries, error }}
          columns={columns}
          rowKey={({ key, size }) => (size === undefined ? "p" : "o") + key}
          filter={false}
          empty={
            <Empty icon={FolderOpen} title={starts ? "No name starts like this" : "No objects here"}>
              {!starts && "Drop files here, or choose Upload."}
            </Empty>
          }
        />
      </DropZone>
      {naming && <FolderDialog prefix={prefix} onClose={() => setNaming(false)} />}
      {deleting !== undefined && (
        <Confirm
          title="Delete this object?"
          action="Delete"
          danger
          done="Object deleted"
          onClose={() => setDeleting(undefined)}
          onConfirm={() => deleteObject({ ...place, key: deleting })}
        >
          <p className="mono">{deleting}</p>
          <p>Unless the bucket keeps versions, this cannot be undone.</p>
        </Confirm>
      )}
    </>
  );
}
