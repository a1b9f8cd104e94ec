import { Trash2 } from "lucide-react";
import { useState } from "react";
import { Can, call, type Schema, useApi, useCan, useLive, useNamespace } from "@/api";
import {
  Async,
  Button,
  Card,
  type Column,
  Confirm,
  Empty,
  formatBytes,
  formatCpu,
  KeyValue,
  Message,
  Notice,
  navigate,
  Page,
  path,
  TableCard,
  Tabs,
  Time,
  timeColumn,
  useParam,
} from "@/ui";
import { EventList } from "@/ui/events";
import { linksTo, NodeLink, type Status, StatusBadge, statusColumn } from "@/ui/resource";
import { Placement, WhyPending } from "./placement";
import { ReplicaLogs, ReplicaTerminal } from "./replica-access";
import { ReplicaTable, useUnreachableNodes } from "./replica-table";
import { amounts } from "./spec";
import { hasEnded, isPending, type Replica, replicaStatus } from "./status";

type ContainerStatus = Schema<"ContainerStatus">;

export function ReplicasPage() {
  const replicas = useLive("WatchReplicas", { ...useNamespace().scope, omitScores: true });
  return (
    <Page title="Replicas" description="The running copies of all workloads.">
      <ReplicaTable of={replicas} />
    </Page>
  );
}

function containerStatus({ state, ready, reason, exitCode }: ContainerStatus): Status {
  if (state === "running") return ready ? ["ok", "Ready"] : ["info", "Running"];
  if (state === "exited") return exitCode ? ["danger", `${reason || "Exited"} (${exitCode})`] : ["ok", "Completed"];
  return ["warn", reason || "Waiting"];
}

const CONTAINERS: Column<ContainerStatus>[] = [
  { header: "Name", value: (container) => container.name },
  statusColumn(containerStatus, 160),
  {
    header: "Last exit",
    value: ({ lastReason, lastExitCode }) => lastReason && `${lastReason} (${lastExitCode})`,
    hide: "phone",
  },
  { header: "Restarts", value: (container) => container.restartCount, width: 84, align: "right" },
  timeColumn("Started", (container) => container.startedAtMs, { width: 96, value: undefined }),
];

function Overview({ replica }: { replica: Replica }) {
  const { namespace, id, nodeId, status } = replica;
  const runs = !!nodeId && !hasEnded(replica);
  const usage = useApi("GetUsage", runs ? { namespace, replicaIds: [id] } : null).data?.containers;
  const total = (field: "cpuMillis" | "memoryBytes") => usage?.reduce((sum, each) => sum + Number(each[field]), 0);
  const ports = status?.ports.map(({ hostPort, containerPort }) =>
    hostPort ? `${hostPort} → ${containerPort}` : containerPort,
  );
  return (
    <div className="columns">
      <Card title="Replica">
        <KeyValue
          items={[
            ["Workload", linksTo("workloads", namespace, [replica.workload])],
            ["Revision", replica.generation],
            ["Node", nodeId && <NodeLink key="node" id={nodeId} />],
            ["Runtime", status?.runtime],
            ["Address", status?.address],
            ["Ports", ports?.join(", ")],
            ["Reserved", amounts(replica.fragment)],
            !!replica.placement?.gpus.length && [
              "GPUs",
              replica.placement.gpus.map(({ device, shared }) => device?.name + (shared ? " (shared)" : "")).join(", "),
            ],
            [
              "In use",
              !!usage?.length && `CPU ${formatCpu(total("cpuMillis"))}, memory ${formatBytes(total("memoryBytes"))}`,
            ],
            replica.volumes.length > 0 && [
              "Volumes",
              linksTo(
                "volumes",
                namespace,
                replica.volumes.map((each) => each.volume),
              ),
            ],
            replica.stopReason && ["Stopped for", replica.stopReason],
            ["Created", <Time key="created" ms={replica.createdAtMs} />],
          ]}
        />
      </Card>
      <TableCard
        title="Containers"
        rows={status?.containers ?? []}
        columns={CONTAINERS}
        rowKey={(container) => container.name}
        empty={<Empty title="No container has started" />}
      />
    </div>
  );
}

function ReplicaView({ replica, status, gone }: { replica: Replica; status: Status; gone: boolean }) {
  const { namespace, id, workload } = replica;
  const [tab] = useParam("tab");
  const message = replica.status?.message || replica.status?.containers.find((each) => each.message)?.message;
  return (
    <>
      {gone && <Notice tone="neutral">This replica no longer exists. This is its last state.</Notice>}
      {!gone && isPending(replica) && tab !== "placement" && <WhyPending replica={replica} />}
      {status[0] === "danger" && message && (
        <Notice tone="danger">
          <Message text={message} />
        </Notice>
      )}
      <Tabs
        tabs={[
          { label: "Overview", content: <Overview replica={replica} /> },
          useCan("Logs", namespace) && { label: "Logs", content: <ReplicaLogs replica={replica} /> },
          useCan("Exec", namespace) && { label: "Terminal", content: <ReplicaTerminal replica={replica} /> },
          { label: "Placement", content: <Placement namespace={namespace} workload={workload} replica={replica} /> },
          { label: "Events", content: <EventList namespace={namespace} resource={`replica/${id}`} /> },
        ]}
      />
    </>
  );
}

export function ReplicaPage({ namespace, id }: { namespace: string; id: string }) {
  // A watch selects replicas by workload, whose name only the replica tells.
  const read = useApi("GetReplica", { namespace, id }, { everyMs: false });
  const first = read.data?.replica;
  const live = useLive("WatchReplicas", first ? { namespace, workload: first.workload, omitScores: true } : null).data;
  const current = live?.find((each) => each.id === first?.id);
  const [last, setLast] = useState<Replica>();
  if (current && current !== last) setLast(current);
  const replica = last ?? first;
  const gone = !!live && !current;
  const away = useUnreachableNodes(!!replica?.nodeId);
  const status: Status = replica && !gone ? replicaStatus(replica, away) : ["neutral", "Gone"];
  const [deleting, setDeleting] = useState(false);
  const workloadHref = path`/workloads/${namespace}/${replica?.workload}`;
  return (
    <Page
      title={replica?.id ?? id}
      crumbs={
        replica
          ? [
              ["Workloads", "/workloads"],
              [replica.workload, workloadHref],
            ]
          : [["Replicas", "/replicas"]]
      }
      badge={replica && <StatusBadge status={status} />}
      actions={
        replica &&
        !gone &&
        !replica.stopping && (
          <Can rpc="DeleteReplica" namespace={namespace}>
            <Button icon={Trash2} onClick={() => setDeleting(true)}>
              Delete
            </Button>
          </Can>
        )
      }
    >
      <Async of={{ data: replica, error: replica ? undefined : read.error }}>
        {(data) => <ReplicaView replica={data} status={status} gone={gone} />}
      </Async>
      {deleting && replica && (
        <Confirm
          title={`Delete ${replica.id}?`}
          action="Delete"
          danger
          done={`Stopping ${replica.id}`}
          onClose={() => setDeleting(false)}
          onConfirm={(eraseData) =>
            call("DeleteReplica", { namespace, id: replica.id, eraseData }).then(() => navigate(workloadHref))
          }
        >
          <p>It stops gracefully, and its workload starts a replacement. Only persistent volumes keep data.</p>
        </Confirm>
      )}
    </Page>
  );
}
