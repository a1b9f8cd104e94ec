// The fabric's capacity and its coordinators, around the list of nodes.
import { useApi } from "@/api";
import { Badge, Card, capitalize, formatCount, Meter, outOf, Stat } from "@/ui";
import { isReady, Reserved } from "./node-status";
import type { NodeView } from "./use-nodes";

const useStatus = () => useApi("GetStatus", { omitStateHash: true }).data;

function Count({ label, ready, total }: { label: string; ready: number; total: number }) {
  return (
    <Stat label={label} value={outOf(formatCount(ready), formatCount(total))}>
      <Meter label={label} value={ready} max={total} tone={ready < total ? "warn" : "ok"} />
    </Stat>
  );
}

export function Capacity({ nodes }: { nodes: NodeView[] }) {
  const status = useStatus();
  const ready = nodes.filter(({ node }) => isReady(node));
  return (
    <div className="stats">
      <Count label="Nodes ready" ready={ready.length} total={nodes.length} />
      {status && <Count label="Replicas ready" ready={status.replicasReady} total={status.replicasDesired} />}
      <Reserved name="CPU" nodes={ready} resource="cpuMillis" />
      <Reserved name="Memory" nodes={ready} resource="memoryBytes" />
    </div>
  );
}

export function Coordinators() {
  const status = useStatus();
  const problems = useApi("ListProblems", { allNamespaces: true }).data?.problems ?? [];
  if (!status?.coordinators.length) return null;
  const silent = problems.filter(({ kind, reason }) => kind === "coordinator" && reason === "Silent");
  return (
    <Card title="Coordinators" actions={<span className="muted">{status.trustDomain}</span>} flush>
      <ul className="list">
        {status.coordinators.map((view) => {
          const { id, version, apiAddresses } = view.coordinator ?? {};
          const leader = id === status.leaderId;
          return (
            <li key={id}>
              <span className="row-link">{id}</span>
              <span className="grow muted truncate">{[apiAddresses?.[0], version].filter(Boolean).join(" · ")}</span>
              {silent.some(({ name }) => name === id) ? (
                <Badge tone="warn">Unreachable</Badge>
              ) : (
                <Badge tone={leader ? "ok" : "neutral"}>{leader ? "Leader" : capitalize(view.role || "member")}</Badge>
              )}
            </li>
          );
        })}
      </ul>
    </Card>
  );
}
