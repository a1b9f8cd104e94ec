// The points in time to which an app can return, as for `cloudlessctl app restore`.
import { useQuery } from "@tanstack/react-query";
import { History } from "lucide-react";
import { useState } from "react";
import { call, type Schema, useApi, useCan } from "@/api";
import {
  Badge,
  Button,
  Checkbox,
  type Column,
  Confirm,
  capitalize,
  Empty,
  ErrorNotice,
  formatBytes,
  formatTime,
  Notice,
  Table,
  Time,
} from "@/ui";
import { nameOf } from "@/ui/resource";
import type { App } from "../home/app-facts";

type Point = Schema<"RestorePoint">;

const sizeOf = (point: Point) => point.volumes.reduce((sum, part) => sum + Number(part.sizeBytes), 0);

function Stored({ point: { status } }: { point: Point }) {
  if (status?.problem) return <Badge tone="danger">Damaged</Badge>;
  if (status?.stored === "Offsite") return <Badge tone="ok">Off-site</Badge>;
  return <Badge tone="info">{status?.stored === "InFabric" ? "In the fabric" : "Partly off-site"}</Badge>;
}

function RestorePointDialog({ app, point, onClose }: { app: App; point: Point; onClose(): void }) {
  const [dataOnly, setDataOnly] = useState(false);
  const target = { ...nameOf(app), id: point.id, dataOnly };
  // With every consent, so that it only informs. The restore itself asks for what it needs.
  const trial = { ...target, dryRun: true, eraseData: true, allowWider: true };
  const planned = useQuery({
    queryKey: ["session", "restore plan", trial],
    queryFn: ({ signal }) => call("RestoreApp", trial, signal),
    retry: false,
    gcTime: 0,
  });
  const uncovered = planned.data?.point?.status?.uncovered.map((what) => `${what} is not restored`) ?? [];
  return (
    <Confirm
      title={`Restore ${target.name}?`}
      action="Restore"
      danger
      disabled={!planned.data}
      done={`Restoring ${target.name}`}
      onClose={onClose}
      onConfirm={(eraseData, allowWider) => call("RestoreApp", { ...target, eraseData, allowWider })}
    >
      <p>
        The app stops, and returns to its state of {formatTime(point.createdAtMs)}. Its present data is kept as
        snapshots.
      </p>
      {[...(planned.data?.warnings ?? []), ...uncovered].map((text) => (
        <Notice key={text}>{capitalize(text)}</Notice>
      ))}
      <ErrorNotice error={planned.error} />
      {point.appRevision?.number !== app.history.at(-1)?.number && (
        <Checkbox
          label={`Restore only the data, and not revision ${point.appRevision?.number}`}
          checked={dataOnly}
          onChange={setDataOnly}
        />
      )}
    </Confirm>
  );
}

export function AppRestorePoints({ app }: { app: App }) {
  const target = nameOf(app);
  const { data, error } = useApi("ListRestorePoints", target, { everyMs: 5_000 });
  const [chosen, choose] = useState<Point>();
  const mayRestore = useCan("RestoreApp", target.namespace);
  const latest = app.update?.updates.at(-1);
  const columns: Column<Point>[] = [
    { header: "Taken", value: (point) => Number(point.createdAtMs), cell: (point) => formatTime(point.createdAtMs) },
    { header: "Revision", value: (point) => Number(point.appRevision?.number), width: 100, hide: "phone" },
    { header: "Size", value: sizeOf, cell: (point) => formatBytes(sizeOf(point)), width: 90, hide: "tablet" },
    { header: "Stored", cell: (point) => <Stored point={point} />, width: 130, hide: "phone" },
    { header: "Tested", cell: (point) => <Time ms={point.status?.testedAtMs} />, width: 100, hide: "tablet" },
    {
      header: "Action",
      cell: (point) =>
        mayRestore &&
        !point.status?.problem && (
          <Button small icon={History} aria-label={`Restore point ${point.id}`} onClick={() => choose(point)}>
            Restore
          </Button>
        ),
      width: 120,
    },
  ];
  const empty = (
    <Empty icon={History} title="No restore points">
      The app gets one with the first snapshot of its volumes.
    </Empty>
  );
  return (
    <>
      {latest?.restores && <Notice title="Latest restore">{capitalize(latest.message || "in progress")}</Notice>}
      <Table
        label="restore points"
        of={{ data: data?.points.toReversed(), error }}
        columns={columns}
        rowKey={(point) => point.id}
        empty={empty}
      />
      {chosen && <RestorePointDialog app={app} point={chosen} onClose={() => choose(undefined)} />}
    </>
  );
}
