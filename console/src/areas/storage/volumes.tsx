import { Camera, HardDrive } from "lucide-react";
import { useCallback, useState } from "react";
import { Can, type Schema, useLive, useNamespace } from "@/api";
import {
  Async,
  Button,
  Card,
  type Column,
  Empty,
  enumLabel,
  formatBytes,
  formatDuration,
  formatTime,
  KeyValue,
  Labels,
  Message,
  Meter,
  Notice,
  Page,
  Table,
  type Tone,
} from "@/ui";
import {
  CREATED,
  hrefIn,
  keyOf,
  linksTo,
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
  useFiltered,
} from "@/ui/resource";
import { progressOf, type Snapshot, SnapshotDialog, SnapshotTable } from "./snapshots";

type Volume = Schema<"PersistentVolume">;

const TONES: Record<string, Tone> = {
  Creating: "info",
  Restoring: "info",
  Ready: "ok",
  Unclaimed: "warn",
  Lost: "danger",
};

function volumeStatus({ status, deleting }: Volume): Status {
  const phase = deleting ? "Deleting" : enumLabel(status?.phase, "VOLUME_PHASE_");
  return [TONES[phase] ?? "neutral", phase];
}

function Usage({ volume: { status, spec } }: { volume: Volume }) {
  const size = Number(status?.sizeBytes) || Number(spec?.sizeBytes);
  if (!size) return <span className="muted">No size yet</span>;
  const used = Number(status?.usedBytes);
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
  {
    header: "Replicas",
    value: (volume) => volume.status?.attachments.length,
    width: 90,
    align: "right",
    hide: "tablet",
  },
  CREATED,
];

export function VolumesPage() {
  return (
    <Page title="Volumes" description="Disk space on one node that outlives replicas.">
      <Table
        label="volumes"
        of={useLive("WatchVolumes", useNamespace().scope)}
        columns={COLUMNS}
        rowKey={keyOf}
        href={hrefIn("volumes")}
        sort="Name"
        empty={
          <Empty icon={HardDrive} title="No volumes">
            A persistent volume keeps a workload's files when its replicas are replaced.
          </Empty>
        }
      />
    </Page>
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

function VolumeView({ volume }: { volume: Volume }) {
  const { namespace, name } = nameOf(volume);
  const { spec, status } = volume;
  const isOwn = useCallback((snapshot: Snapshot) => snapshot.spec?.volume === name, [name]);
  const snapshots = useFiltered(useLive("WatchVolumeSnapshots", { namespace }), isOwn);
  const policy = spec?.snapshots;
  const keeps = [
    policy?.keep && `the newest ${policy.keep}`,
    Number(policy?.keepForMs) && `for ${formatDuration(policy?.keepForMs)}`,
  ];
  const failoverMs = Number(spec?.failover?.afterMs);
  return (
    <>
      {status?.message && (
        <Notice tone={volumeStatus(volume)[0] === "danger" ? "danger" : "warn"}>
          <Message text={status.message} />
        </Notice>
      )}
      {status?.transfer && <TransferNotice transfer={status.transfer} />}
      <div className="columns">
        <Card title="Volume">
          <KeyValue
            items={[
              ["Namespace", namespace],
              ["Node", status?.nodeId ? <NodeLink key="node" id={status.nodeId} /> : "Chosen with its first replica"],
              ["Used", <Usage key="used" volume={volume} />],
              ["Replicas", linksTo("replicas", namespace, status?.attachments ?? [])],
              ["Labels", <Labels key="labels" labels={volume.metadata?.labels} />],
              ["Created", formatTime(volume.createdAtMs)],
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
                "Failover",
                failoverMs
                  ? `From the latest snapshot, after ${formatDuration(failoverMs)}`
                  : "None; replicas wait for the node",
              ],
              spec?.source?.snapshot && ["Cloned from", spec.source.snapshot],
            ]}
          />
        </Card>
      </div>
      <Card title="Snapshots" flush>
        <SnapshotTable of={snapshots} ofOneVolume />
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
