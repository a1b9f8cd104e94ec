// The files of a volume's snapshot. It lists and downloads them, and never shows their contents.
import { Download, File, Folder, FolderOpen } from "lucide-react";
import { useMemo } from "react";
import { request, type Schema, useApi } from "@/api";
import {
  Button,
  type Column,
  Empty,
  formatBytes,
  IconButton,
  Link,
  Page,
  Prose,
  saveUrl,
  Table,
  timeColumn,
  toastError,
  useParam,
} from "@/ui";
import type { ResourceName } from "@/ui/resource";
import { Crumbs, folderHref, Paging } from "./objects";

type Entry = Schema<"SnapshotFile">;

/** A directory arrives as a tar archive. */
function download({ namespace, name }: ResourceName, path: string, isDirectory: boolean): void {
  const query = { namespace, snapshot: name, path, archive: isDirectory ? "true" : "" };
  request<{ url: string }>("POST", "/console/snapshot:link", { query }).then(({ url }) => saveUrl(url), toastError);
}

function columnsOf(snapshot: ResourceName, prefix: string): Column<Entry>[] {
  const name = ({ name, type, target }: Entry) =>
    type === "directory" ? (
      <Link className="row-link object-name" href={folderHref(`${prefix}${name}/`)}>
        <Folder />
        <bdi>{name}/</bdi>
      </Link>
    ) : (
      <span className="object-name">
        <File />
        <bdi>{target ? `${name} → ${target}` : name}</bdi>
      </span>
    );
  const action = ({ name, type }: Entry) =>
    (type === "file" || type === "directory") && (
      <IconButton
        icon={Download}
        label={`Download ${name}`}
        onClick={() => download(snapshot, `/${prefix}${name}`, type === "directory")}
      />
    );
  const size = ({ type, sizeBytes }: Entry) => (type === "file" ? formatBytes(sizeBytes) : undefined);
  return [
    { header: "Name", cell: name },
    { header: "Size", cell: size, width: 90, align: "right" },
    timeColumn("Modified", (entry) => entry.modifiedAtMs, { width: 110, value: undefined }),
    { header: "", cell: action, width: 44 },
  ];
}

export function SnapshotFilesPage({ namespace, name }: ResourceName) {
  const [prefix] = useParam("prefix");
  const [pageToken] = useParam("page");
  const snapshot = useMemo(() => ({ namespace, name }), [namespace, name]);
  const { data, error } = useApi(
    "ListSnapshotFiles",
    { ...snapshot, path: `/${prefix}`, pageToken },
    { everyMs: false },
  );
  const columns = useMemo(() => columnsOf(snapshot, prefix), [snapshot, prefix]);
  return (
    <Page title={name} crumbs={[["Snapshots", "/snapshots"]]}>
      <div className="toolbar">
        <Crumbs bucket={name} prefix={prefix} />
        <Button icon={Download} onClick={() => download(snapshot, `/${prefix}`, true)}>
          Download as tar
        </Button>
      </div>
      <Paging key={prefix} next={data?.nextPageToken ?? ""} />
      <Table
        label="files"
        of={{ data: data?.files, error }}
        columns={columns}
        rowKey={(entry) => entry.name}
        filter={false}
        empty={<Empty icon={FolderOpen} title="No files here" />}
      />
      <p className="muted">
        <Prose
          text={`To put a path back, run \`cloudlessctl -n ${namespace} cp snapshot/${name}:PATH volume/NAME:PATH\`. In an archive, a file that is not wholly readable is named NAME.damaged.`}
        />
      </p>
    </Page>
  );
}
