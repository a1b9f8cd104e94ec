import { Box } from "lucide-react";
import { useMemo } from "react";
import { useCan, useLive } from "@/api";
import { type Column, Empty, Link, type Loadable, numberColumn, path, Table } from "@/ui";
import { CREATED, nodeColumn, statusColumn } from "@/ui/resource";
import { type Replica, replicaStatus, restartsOf } from "./status";

/** The unreachable nodes, if the user may see nodes. */
export function useUnreachableNodes(wanted: boolean): ReadonlySet<string> {
  const { data } = useLive("WatchNodes", useCan("WatchNodes", "*") && wanted ? {} : null);
  const away = data?.flatMap(({ node }) => (node && node.state !== "NODE_STATE_READY" ? node.id : [])).join("\n");
  return useMemo(() => new Set(away ? away.split("\n") : []), [away]);
}

function replicaHref({ namespace, id }: Replica): string {
  return path`/replicas/${namespace}/${id}`;
}

function columnsOf(without: string | undefined, away: ReadonlySet<string>): Column<Replica>[] {
  const ofOneWorkload = without === "Workload";
  const columns: (Column<Replica> | false)[] = [
    { header: "Name", value: (replica) => replica.id },
    !ofOneWorkload && { header: "Namespace", value: (replica) => replica.namespace, width: 120, hide: "tablet" },
    statusColumn((replica) => replicaStatus(replica, away), 160),
    !ofOneWorkload && {
      header: "Workload",
      value: (replica) => replica.workload,
      cell: ({ namespace, workload }) => <Link href={path`/workloads/${namespace}/${workload}`}>{workload}</Link>,
      hide: "phone",
    },
    without !== "Node" && nodeColumn((replica) => replica.nodeId),
    ofOneWorkload && { header: "Address", value: (replica) => replica.status?.address, width: 140, hide: "tablet" },
    ofOneWorkload && numberColumn("Revision", (replica) => replica.generation, { width: 84, hide: "tablet" }),
    { header: "Restarts", value: restartsOf, width: 84, align: "right", hide: "phone" },
    CREATED,
  ];
  return columns.filter((column) => !!column);
}

/** `without` names the column whose value all rows share. */
export function ReplicaTable({ of, without }: { of: Loadable<Replica[]>; without?: "Node" | "Workload" }) {
  // The nodes are loaded afterwards, so that they do not delay the replicas.
  const away = useUnreachableNodes(!!of.data?.length);
  const columns = useMemo(() => columnsOf(without, away), [without, away]);
  return (
    <Table
      label="replicas"
      of={of}
      columns={columns}
      rowKey={(replica) => replica.id}
      href={replicaHref}
      sort="Name"
      empty={<Empty icon={Box} title="No replicas" />}
    />
  );
}
