import { useEffect, useRef, useState } from "react";
import { ApiError, call, type Schema } from "@/api";
import { Checkbox, Confirm, formatTime, Notice } from "@/ui";
import { nameOf, type ResourceName } from "@/ui/resource";

const POLL_MS = 1000;

/** The name that `cloudlessctl volume snapshot` would choose. */
export function suggestedName(volume: string): string {
  const stamp = new Date().toISOString().slice(0, 19).replace(/[-:]/g, "").replace("T", "-");
  return `${volume.slice(0, 200).replace(/[.-]+$/, "")}.${stamp}`;
}

export function takeSnapshot({ namespace, name: volume }: ResourceName, name: string) {
  return call("PutVolumeSnapshot", { name, metadata: { name, namespace }, spec: { volume }, expectedRevision: "0" });
}

/** Returns once the snapshot is stored. Throws if it fails, or the signal is aborted. */
async function kept(volume: ResourceName, signal: AbortSignal, onWaiting: (why: string) => void): Promise<void> {
  const name = `${suggestedName(volume.name)}.before-restore`;
  await takeSnapshot(volume, name);
  for (;;) {
    const { status } = (await call("GetVolumeSnapshot", { ...volume, name }, signal)).volumesnapshot ?? {};
    if (status?.phase === "SNAPSHOT_PHASE_READY") return signal.throwIfAborted();
    if (status?.phase === "SNAPSHOT_PHASE_FAILED") {
      const message = `the snapshot of the present data failed, so nothing was restored: ${status.message}`;
      throw new ApiError({ message, remedy: "try again, or restore without that snapshot" });
    }
    onWaiting(status?.message || "Keep this dialog open; the restore begins afterwards.");
    await new Promise((done) => setTimeout(done, POLL_MS));
  }
}

export function RestoreDialog({ snapshot, onClose }: { snapshot: Schema<"VolumeSnapshot">; onClose(): void }) {
  const { namespace, name } = nameOf(snapshot);
  const volume = { namespace, name: snapshot.spec?.volume ?? "" };
  const [keep, setKeep] = useState(true);
  const [waiting, setWaiting] = useState("");
  const running = useRef<AbortController>(undefined);
  useEffect(() => () => running.current?.abort(), []);
  const restore = async () => {
    running.current = new AbortController();
    const { signal } = running.current;
    const transfer = { ...volume, kind: "TRANSFER_KIND_RESTORE", snapshot: name } as const;
    await call("TransferVolume", { ...transfer, dryRun: true });
    if (keep) await kept(volume, signal, setWaiting).finally(() => setWaiting(""));
    signal.throwIfAborted();
    await call("TransferVolume", transfer);
  };
  return (
    <Confirm
      title={`Restore ${volume.name}?`}
      action="Restore"
      danger
      done={`Restoring ${volume.name}`}
      onClose={onClose}
      onConfirm={restore}
    >
      <p>
        Its files return to their state of {formatTime(snapshot.status?.startedAtMs)}. Its replicas stop meanwhile.
        {!keep && " What was written since then is lost."}
      </p>
      {waiting ? (
        <Notice title="Taking a snapshot of the present data">{waiting}</Notice>
      ) : (
        <Checkbox label="First take a snapshot of the present data" checked={keep} onChange={setKeep} />
      )}
    </Confirm>
  );
}
