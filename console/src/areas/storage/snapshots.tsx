import { Camera, FolderOpen, Trash2 } from "lucide-react";
import { useMemo, useState } from "react";
import { Can, call, type Schema, useLive, useNamespace } from "@/api";
import {
  Button,
  type Column,
  Confirm,
  capitalize,
  Empty,
  enumLabel,
  formatBytes,
  formatCount,
  IconButton,
  Link,
  type Loadable,
  navigate,
  numberColumn,
  Page,
  path,
  Table,
  TextField,
  type Tone,
} from "@/ui";
import { CREATED, keyOf, NAME, NAMESPACE, nameOf, type ResourceName, type Status, statusColumn } from "@/ui/resource";
import { RestoreDialog, suggestedName, takeSnapshot } from "./restore";

export type Snapshot = Schema<"VolumeSnapshot">;

export function progressOf(progress: Schema<"TaskProgress"> | undefined): string {
  const { step, doneBytes, totalBytes, message } = progress ?? {};
  const amounts = Number(totalBytes) && `${formatBytes(doneBytes)} of ${formatBytes(totalBytes)}`;
  return [step, amounts, message].filter(Boolean).join(", ");
}

const TONES: Record<string, Tone> = { Pending: "warn", Capturing: "info", Ready: "ok", Failed: "danger" };

function snapshotStatus({ status, deleting }: Snapshot): Status {
  if (!deleting && status?.reason === "DataLost") {
    return ["danger", status.message.startsWith("lost:") ? "Lost" : "Damaged"];
  }
  const phase = deleting ? "Deleting" : enumLabel(status?.phase, "SNAPSHOT_PHASE_");
  return [TONES[phase] ?? "neutral", phase];
}

function NameAndNote({ snapshot: { metadata, status } }: { snapshot: Snapshot }) {
  const note = status?.message || (status?.root ? "" : progressOf(status?.progress));
  return (
    <>
      <span className="row-link">{metadata?.name}</span> {note && <span className="muted">{capitalize(note)}</span>}
    </>
  );
}

function measured(header: string, field: "sizeBytes" | "transferredBytes" | "files", hide: "phone" | "tablet") {
  const format = field === "files" ? formatCount : formatBytes;
  const cell = ({ status }: Snapshot) => (status?.root ? format(status[field]) : undefined);
  return numberColumn<Snapshot>(header, ({ status }) => status?.[field], { cell, width: 90, hide });
}

const VOLUME: Column<Snapshot> = {
  header: "Volume",
  value: ({ spec }) => spec?.volume,
  cell: ({ metadata, spec }) => (
    <Link href={path`/volumes/${metadata?.namespace}/${spec?.volume}`}>{spec?.volume}</Link>
  ),
  width: 140,
  hide: "phone",
};

export function SnapshotTable({ of, ofOneVolume }: { of: Loadable<Snapshot[]>; ofOneVolume?: boolean }) {
  const [deleting, setDeleting] = useState<ResourceName>();
  const [restoring, setRestoring] = useState<Snapshot>();
  const columns = useMemo(
    (): Column<Snapshot>[] => [
      { ...NAME, cell: (row) => <NameAndNote snapshot={row} />, wrap: true },
      ...(ofOneVolume ? [] : [{ ...NAMESPACE, hide: "tablet" as const }, VOLUME]),
      statusColumn(snapshotStatus, 110),
      {
        header: "Trigger",
        value: ({ status }) => enumLabel(status?.trigger, "SNAPSHOT_TRIGGER_"),
        width: 90,
        hide: "tablet",
      },
      measured("Size", "sizeBytes", "phone"),
      measured("Added", "transferredBytes", "tablet"),
      ...(ofOneVolume ? [measured("Files", "files", "tablet")] : []),
      { ...CREATED, hide: "phone" },
      {
        header: "",
        cell: (row) =>
          !row.deleting && (
            <>
              {row.status?.phase === "SNAPSHOT_PHASE_READY" && (
                <Can rpc="ListSnapshotFiles" namespace={row.metadata?.namespace}>
                  <IconButton
                    icon={FolderOpen}
                    label={`Browse ${row.metadata?.name}`}
                    onClick={() => navigate(path`/snapshots/${row.metadata?.namespace}/${row.metadata?.name}`)}
                  />
                </Can>
              )}
              {row.status?.phase === "SNAPSHOT_PHASE_READY" && (
                <Can rpc="TransferVolume" namespace={row.metadata?.namespace}>
                  <Button small aria-label={`Restore ${row.metadata?.name}`} onClick={() => setRestoring(row)}>
                    Restore
                  </Button>
                </Can>
              )}
              <Can rpc="DeleteVolumeSnapshot" namespace={row.metadata?.namespace}>
                <IconButton
                  icon={Trash2}
                  label={`Delete ${row.metadata?.name}`}
                  onClick={() => setDeleting(nameOf(row))}
                />
              </Can>
            </>
          ),
        width: 156,
      },
    ],
    [ofOneVolume],
  );
  return (
    <>
      <Table
        label="snapshots"
        of={of}
        columns={columns}
        rowKey={keyOf}
        sort="-Created"
        filter={!ofOneVolume}
        empty={
          <Empty icon={Camera} title="No snapshots">
            A snapshot keeps the files of a volume as they were at one moment.
          </Empty>
        }
      />
      {restoring && <RestoreDialog snapshot={restoring} onClose={() => setRestoring(undefined)} />}
      {deleting && (
        <Confirm
          title={`Delete ${deleting.name}?`}
          action="Delete"
          danger
          done="Deleting the snapshot"
          onClose={() => setDeleting(undefined)}
          onConfirm={() => call("DeleteVolumeSnapshot", deleting)}
        >
          <p>No volume can be restored from it afterwards. The volume and its other snapshots are not affected.</p>
        </Confirm>
      )}
    </>
  );
}

export function SnapshotsPage() {
  return (
    <Page title="Snapshots" description="Copies of volumes, stored apart from them.">
      <SnapshotTable of={useLive("WatchVolumeSnapshots", useNamespace().scope)} />
    </Page>
  );
}

export function SnapshotDialog({ volume, onClose }: { volume: ResourceName; onClose(): void }) {
  const [name, setName] = useState(() => suggestedName(volume.name));
  return (
    <Confirm
      title={`Take a snapshot of ${volume.name}`}
      action="Take snapshot"
      done="Taking the snapshot"
      onClose={onClose}
      onConfirm={() => takeSnapshot(volume, name)}
    >
      <TextField label="Name" required value={name} onChange={setName} />
      <p className="muted">
        Its replicas pause briefly. It holds the files as they would be after a power cut, and is kept until you delete
        it.
      </p>
    </Confirm>
  );
}
