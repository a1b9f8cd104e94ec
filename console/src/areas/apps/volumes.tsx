import { Camera, HardDrive } from "lucide-react";
import { useState } from "react";
import { Can, useLive } from "@/api";
import { Async, Button, Card, Empty, KeyValue, Link } from "@/ui";
import { hrefIn, keyOf, NodeLink, nameOf, type ResourceName, StatusBadge } from "@/ui/resource";
import { APP_LABEL, type App } from "../home/app-facts";
import { SnapshotDialog, SnapshotTable } from "../storage/snapshots";
import { Usage, VolumeNotices, volumeStatus } from "../storage/volumes";
import { mountsOf, useWorkloads } from "./members";
import "../storage/storage.css";

export function AppVolumes({ app }: { app: App }) {
  const { namespace, name } = nameOf(app);
  const workloads = useWorkloads(app).data;
  const { data, error } = useLive("WatchVolumes", { namespace });
  const snapshots = useLive("WatchVolumeSnapshots", { namespace });
  const [taking, setTaking] = useState<ResourceName>();
  const own =
    workloads &&
    data?.filter(
      (each) => !each.status?.copyOf && (each.metadata?.labels[APP_LABEL] === name || mountsOf(each, workloads).length),
    );
  return (
    <>
      {own?.length === 0 && (
        <Empty icon={HardDrive} title="No volumes">
          What this app writes is erased with its replicas.
        </Empty>
      )}
      <Async of={{ data: own, error }}>
        {(volumes) =>
          volumes.map((volume) => (
            <Card
              key={keyOf(volume)}
              flush
              title={<Link href={hrefIn("volumes")(volume)}>{volume.metadata?.name}</Link>}
              actions={
                <Can rpc="PutVolumeSnapshot" namespace={namespace}>
                  <Button icon={Camera} onClick={() => setTaking(nameOf(volume))}>
                    Take snapshot
                  </Button>
                </Can>
              }
            >
              <div className="card-body stack app-volume">
                <VolumeNotices volume={volume} />
                <KeyValue
                  items={[
                    ["Status", <StatusBadge key="status" status={volumeStatus(volume)} />],
                    ["Mounted at", mountsOf(volume, workloads ?? []).join(", ")],
                    ["Node", volume.status?.nodeId && <NodeLink key="node" id={volume.status.nodeId} />],
                    ["Used", <Usage key="used" volume={volume} />],
                  ]}
                />
              </div>
              <SnapshotTable
                ofOneVolume
                of={{
                  ...snapshots,
                  data: snapshots.data?.filter(({ spec }) => spec?.volume === volume.metadata?.name),
                }}
              />
            </Card>
          ))
        }
      </Async>
      {taking && <SnapshotDialog volume={taking} onClose={() => setTaking(undefined)} />}
    </>
  );
}
