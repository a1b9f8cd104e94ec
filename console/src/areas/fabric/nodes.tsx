import { Server } from "lucide-react";
import { type Column, Empty, Meter, Page, path, Table } from "@/ui";
import { AddDevice } from "./add-device";
import {
  availability,
  batteryPercent,
  cpuLoad,
  DeviceClass,
  deviceClass,
  memoryReserved,
  NodeBadge,
  nodeStatus,
  Power,
} from "./node-status";
import { Capacity, Coordinators } from "./summary";
import { UpgradeCard } from "./upgrade";
import { type NodeView, useNodes } from "./use-nodes";

function meterColumn(header: string, value: (view: NodeView) => number | undefined, hide: "phone" | "tablet") {
  const cell = (view: NodeView) => {
    const fraction = value(view);
    return fraction === undefined ? undefined : <Meter label={header} value={fraction} />;
  };
  return { header, width: 140, hide, value, cell };
}

const COLUMNS: Column<NodeView>[] = [
  { header: "Name", value: ({ node }) => node.id },
  { header: "Status", width: 128, value: (view) => nodeStatus(view)[0], cell: (view) => <NodeBadge view={view} /> },
  {
    header: "Class",
    width: 108,
    hide: "phone",
    value: ({ node }) => deviceClass(node),
    cell: ({ node }) => <DeviceClass node={node} />,
  },
  { header: "Zone", hide: "tablet", value: ({ node }) => [node.region, node.zone].filter(Boolean).join("/") },
  { header: "Power", width: 88, value: batteryPercent, cell: (view) => <Power view={view} /> },
  meterColumn("CPU load", cpuLoad, "phone"),
  meterColumn("Memory reserved", memoryReserved, "tablet"),
  { header: "Replicas", width: 84, align: "right", hide: "tablet", value: ({ replicas }) => replicas },
  {
    header: "Reliability",
    width: 100,
    align: "right",
    hide: "phone",
    value: ({ node }) => node.reliability?.availablePermille,
    cell: ({ node }) => availability(node),
  },
];

export function NodesPage() {
  const nodes = useNodes();
  return (
    <Page title="Nodes" description="The devices that run the fabric's workloads." actions={<AddDevice />}>
      {!!nodes.data?.length && <Capacity nodes={nodes.data} />}
      <UpgradeCard />
      <Table
        label="nodes"
        of={nodes}
        columns={COLUMNS}
        rowKey={({ node }) => node.id}
        href={({ node }) => path`/nodes/${node.id}`}
        sort="Name"
        empty={
          <Empty icon={Server} title="No nodes">
            Add a device, or run <code>cloudlessctl join</code>.
          </Empty>
        }
      />
      <Coordinators />
    </Page>
  );
}
