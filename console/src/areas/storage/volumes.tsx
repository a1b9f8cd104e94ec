import { Camera, HardDrive } from "lucide-react";
import { useMemo, useState } from "react";
import { Can, type Schema, useLive, useNamespace } from "@/api";
import {
  Async,
  Button,
  Card,
  type Column,
  enumLabel,
  formatBytes,
  formatDuration,
  KeyValue,
  Message,
  Meter,
  Notice,
  numberColumn,
  Page,
  type Tone,
} from "@/ui";
import {
  CREATED,
  hrefIn,
  ListPage,
  linksTo,
  metadataRows,
  NAME,
  NAMESPACE,
  NodeLink,
  nameOf,
  nodeColumn,
  oneOf,
  type ResourceName,
  type Status,
  StatusBadge,
  statusColumn,
} from "@/ui/resource";
import { progressOf, SnapshotDialog, SnapshotTable } from "./snapshots";

type Volume = Schema<"PersistentVolume">;

const TONES: Record<string, Tone> = {
  Creating: "info",
  Restoring: "info",
  Ready: "ok",
  Unclaimed: "warn",
  Lost: "danger",
};

export function volumeStatus({ status, deleting }: Volume): Status {
  const phase = deleting ? "Deleting" : enumLabel(status?.phase, "VOLUME_PHASE_");
  if (["Ready", "Restoring"].includes(phase) && Number(status?.failedAtMs)) return ["danger", "Failed"];
  if (phase === "Restoring" && Number(status?.sync?.standbyFor)) return ["neutral", "Standby"];
  return [TONES[phase] ?? "neutral", phase];
}

export function Usage({ volume: { status, spec } }: { volume: Volume }) {
  const share = spec?.share && `${spec.share.type}://${spec.share.server}${spec.share.path}`;
  if (share || spec?.directory) return <span className="usage-text">{share ?? spec?.directory?.path}</span>;
  const size = Number(status?.sizeBytes) || Number(spec?.sizeBytes);
  if (!size) return <span className="muted">No size yet</span>;
  const used = Number(status?.usedBytes);
  if (status?.thin) return <span className="usage-text">{formatBytes(used)}, grows as it fills</span>;
  return (
    <Meter
      label="Used space"
      value={used}
      max={size}
      text={
        <span className="usage-text">
          {formatBytes(used)} of {formatBytes(size)}
        </span>
      }
    />
  );
}

const COLUMNS: Column<Volume>[] = [
  NAME,
  NAMESPACE,
  statusColumn(volumeStatus, 120),
  nodeColumn((volume) => volume.status?.nodeId),
  {
    header: "Used",
    value: (volume) => Number(volume.status?.usedBytes),
    cell: (volume) => <Usage volume={volume} />,
    width: 230,
    hide: "tablet",
  },
  numberColumn("Replicas", (volume) => volume.status?.attachments.length, { width: 90, hide: "tablet" }),
  CREATED,
];

export function VolumesPage() {
  return (
    <ListPage
      title="Volumes"
      description="Disk space on one node that outlives replicas."
      icon={HardDrive}
      of={useLive("WatchVolumes", useNamespace().scope)}
      columns={COLUMNS}
      href={hrefIn("volumes")}
    >
      A persistent volume keeps a workload's files when its replicas are replaced.
    </ListPage>
  );
}

function TransferNotice({ transfer }: { transfer: Schema<"VolumeTransfer"> }) {
  const phase = enumLabel(transfer.phase, "TRANSFER_PHASE_").toLowerCase();
  if (phase === "done" || phase === "unknown") return null;
  const to = transfer.toNode && ` to ${transfer.toNode}`;
  return (
    <Notice
      tone={phase === "failed" ? "warn" : "info"}
      title={`${enumLabel(transfer.kind, "TRANSFER_KIND_")}${to}: ${phase}`}
    >
      <Message text={transfer.message || progressOf(transfer.progress)} />
    </Notice>
  );
}

export function VolumeNotices({ volume }: { volume: Volume }) {
  const { status } = volume;
  return (
    <>
      {status?.message && (
        <Notice tone={volumeStatus(volume)[0] === "danger" ? "danger" : "warn"}>
          <Message text={status.message} />
        </Notice>
      )}
      {status?.transfer && <TransferNotice transfer={status.transfer} />}
    </>
  );
}

function VolumeView({ volume }: { volume: Volume }) {
  const { namespace, name } = nameOf(volume);
  const { spec, status } = volume;
  const { data, error } = useLive("WatchVolumeSnapshots", { namespace });
  const snapshots = useMemo(() => data?.filter((snapshot) => snapshot.spec?.volume === name), [data, name]);
  const policy = status?.snapshots ?? spec?.snapshots;
  const keeps = [
    policy?.keep && `the newest ${policy.keep}`,
    Number(policy?.keepForMs) && `for ${formatDuration(policy?.keepForMs)}`,
  ];
  const standby = status?.standby;
  const failoverMs = Number(spec?.failover?.afterMs);
  return (
    <>
      <VolumeNotices volume={volume} />
      <div className="columns">
        <Card title="Volume">
          <KeyValue
            items={[
              ["Namespace", namespace],
              ["Node", status?.nodeId ? <NodeLink key="node" id={status.nodeId} /> : "Chosen with its first replica"],
              ["Used", <Usage key="used" volume={volume} />],
              ["Replicas", linksTo("replicas", namespace, status?.attachments ?? [])],
              ...metadataRows(volume),
            ]}
          />
        </Card>
        <Card title="Protection">
          <KeyValue
            items={[
              ["Snapshots", policy?.schedule ? `${policy.schedule} ${policy.timeZone}` : "Only manual"],
              policy?.schedule && ["Keeps", keeps.filter(Boolean).join(", ")],
              [
                "Stored in",
                policy?.destination?.endpoint
                  ? `${policy.destination.endpoint}, bucket ${policy.destination.bucket}`
                  : "The fabric's object store",
              ],
              [
                "Standby",
                [standby?.nodeId ? `On ${standby.nodeId}` : "None", standby?.message].filter(Boolean).join(": "),
              ],
              [
                "Failover",
                failoverMs
                  ? `From ${spec?.standby ? "its standby" : "the latest snapshot"}, after ${formatDuration(failoverMs)}`
                  : "None; replicas wait for the node",
              ],
              spec?.source?.snapshot && ["Cloned from", spec.source.snapshot],
            ]}
          />
        </Card>
      </div>
      <Card title="Snapshots" flush>
        <SnapshotTable of={{ data: snapshots, error }} ofOneVolume />
      </Card>
    </>
  );
}

export function VolumePage(wanted: ResourceName) {
  const found = oneOf(useLive("WatchVolumes", { namespace: wanted.namespace }), "volume", wanted);
  const [taking, setTaking] = useState(false);
  return (
    <Page
      title={wanted.name}
      crumbs={[["Volumes", "/volumes"]]}
      badge={found.data && <StatusBadge status={volumeStatus(found.data)} />}
      actions={
        found.data &&
        !found.data.deleting && (
          <Can rpc="PutVolumeSnapshot" namespace={wanted.namespace}>
            <Button icon={Camera} onClick={() => setTaking(true)}>
              Take snapshot
            </Button>
          </Can>
        )
      }
    >
      <Async of={found}>{(volume) => <VolumeView volume={volume} />}</Async>
      {taking && <SnapshotDialog volume={wanted} onClose={() => setTaking(false)} />}
    </Page>
  );
}
