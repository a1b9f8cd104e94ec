import { Waypoints } from "lucide-react";
import { useApi, useList, useLive } from "@/api";
import { Async, capitalize, enumLabel, LinkButton, NONE, Notice, Page, path, plural, Stat, Tabs, Time } from "@/ui";
import { EventList } from "@/ui/events";
import { UsageCharts } from "@/ui/usage";
import { ReplicaTable } from "../workloads/replica-table";
import { Maintenance } from "./maintenance";
import { NodeDetails } from "./node-details";
import { isReady, NodeBadge, Reserved } from "./node-status";
import { NodeUpgrade } from "./upgrade";
import type { NodeView } from "./use-nodes";

function useReplicasOn(nodeId: string) {
  return useLive("WatchReplicas", { allNamespaces: true, nodeId, omitScores: true });
}

function Replicas({ id }: { id: string }) {
  return <ReplicaTable of={useReplicasOn(id)} without="Node" />;
}

function DrainProgress({ view: { node, replicas } }: { view: NodeView }) {
  const here = new Set(useReplicasOn(node.id).data?.map(({ id }) => id));
  const budgets = useList("ListDisruptionBudgets", { allNamespaces: true }, (page) => page.disruptionbudgets).data;
  if (!replicas) return <Notice tone="ok">The node runs no replicas, and takes none until it is uncordoned.</Notice>;
  return (
    <Notice title={`Draining: ${plural(replicas, "replica")} left`}>
      {budgets?.map(({ metadata, status }) => {
        const held = status?.held.filter((id) => here.has(id)) ?? [];
        const name = `${metadata?.namespace}/${metadata?.name}`;
        return (
          held.length > 0 && (
            <p key={name}>
              Disruption budget {name} holds {held.join(", ")}: {status?.healthy} ready, and {status?.required} must
              stay ready.
            </p>
          )
        );
      })}
    </Notice>
  );
}

function NodeContent({ view }: { view: NodeView }) {
  const { node, usage } = view;
  return (
    <>
      {!isReady(node) && (
        <Notice tone={node.state === "NODE_STATE_LOST" ? "danger" : "warn"} title={capitalize(node.stateReason)}>
          Became {enumLabel(node.state, "NODE_STATE_").toLowerCase()} <Time ms={node.stateSinceMs} />.
        </Notice>
      )}
      {!!usage?.pressure.length && (
        <Notice tone="warn">The node is low on {usage.pressure.join(" and ")}, and takes no new replicas.</Notice>
      )}
      <NodeUpgrade id={node.id} />
      {node.draining && <DrainProgress view={view} />}
      <div className="stats">
        <Reserved name="CPU" nodes={[view]} resource="cpuMillis" used={usage?.cpuMillis} />
        <Reserved name="Memory" nodes={[view]} resource="memoryBytes" used={usage?.memoryBytes} />
        <Reserved name="Storage" nodes={[view]} resource="storageBytes" used={usage?.storageBytes} />
        <Stat label="Round trip" value={Number(usage?.rttUs) ? `${(Number(usage?.rttUs) / 1000).toFixed(1)} ms` : NONE}>
          {usage ? "To its coordinator" : "Not connected"}
        </Stat>
      </div>
      <Tabs
        tabs={[
          { label: "Usage", content: <UsageCharts of={{ node: node.id }} /> },
          { label: "Details", content: <NodeDetails view={view} /> },
          { label: "Replicas", count: view.replicas, content: <Replicas id={node.id} /> },
          { label: "Events", content: <EventList resource={`node/${node.id}`} /> },
        ]}
      />
    </>
  );
}

export function NodePage({ id }: { id: string }) {
  const { data, error } = useApi("GetNode", { id }, { everyMs: 2000 });
  const view = error ? undefined : (data?.node as NodeView | undefined);
  return (
    <Page
      title={view?.node.id ?? id}
      crumbs={[["Nodes", "/nodes"]]}
      badge={view && <NodeBadge view={view} />}
      actions={
        view && (
          <>
            <LinkButton icon={Waypoints} href={path`/network?from=${view.node.id}`}>
              Paths
            </LinkButton>
            <Maintenance view={view} />
          </>
        )
      }
    >
      <Async of={{ data: view, error }}>{(loaded) => <NodeContent view={loaded} />}</Async>
    </Page>
  );
}
