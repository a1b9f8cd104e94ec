// Cordon, drain and uncordon. The first two show the scheduler's forecast before they act.
import { ArrowRight } from "lucide-react";
import { useState } from "react";
import { call, type Schema, useAction, useApi, useCan } from "@/api";
import { Async, Badge, Button, Confirm, capitalize, formatBytes, Notice, plural, type Tone } from "@/ui";
import type { NodeView } from "./use-nodes";

const LINES_MAX = 100;
const CHANGE_TONES: Record<string, Tone> = { move: "info", start: "info", pending: "danger", preempt: "warn" };

function Forecast({ id, forecast }: { id: string; forecast: Schema<"SimulateResponse"> }) {
  const here = forecast.data.filter(({ nodeId }) => nodeId === id);
  const volumes = here.filter(({ kind }) => kind === "persistent");
  const erased = here.filter(({ effect, name }) => effect === "erased" && name);
  // The simulation loses the node with its volumes. A drain moves them, so it cannot tell where their users go.
  const bound = new Set(volumes.flatMap(({ namespace, workloads }) => workloads.map((name) => `${namespace}/${name}`)));
  const short = forecast.workloads.filter(
    (outlook) => outlook.placedAfter < outlook.placedBefore && !bound.has(`${outlook.namespace}/${outlook.name}`),
  );
  const affected = new Set(short.map(({ namespace, name }) => `${namespace}/${name}`));
  // A replica that is pending anyway is no effect of the drain.
  const changes = forecast.changes.filter(({ namespace, workload, change }) =>
    change === "pending" ? affected.has(`${namespace}/${workload}`) : !bound.has(`${namespace}/${workload}`),
  );
  return (
    <>
      {short.length ? (
        <Notice tone="warn" title={`${plural(short.length, "workload")} cannot be placed in full without ${id}`}>
          {short.slice(0, LINES_MAX).map(({ namespace, name, placedAfter, desired, message }) => (
            <p key={`${namespace}/${name}`}>
              {namespace}/{name}: {placedAfter} of {desired} placed{message && `; ${message}`}
            </p>
          ))}
        </Notice>
      ) : (
        !volumes.length && (
          <Notice tone="ok">
            {changes.length ? "Every replica fits on another node." : "No replica has to move."}
          </Notice>
        )
      )}
      {changes.length > 0 && (
        <ul className="list card" aria-label="Forecast">
          {changes.slice(0, LINES_MAX).map(({ namespace, workload, replicaId, change, toNode, reason }, index) => (
            <li key={replicaId ? `${replicaId} ${change}` : index} className="forecast-change">
              <Badge tone={CHANGE_TONES[change]}>{capitalize(change)}</Badge>
              <span className="grow">
                <span className="muted">{namespace}/</span>
                {replicaId || workload}
              </span>
              {toNode ? (
                <span>
                  <ArrowRight className="muted" role="img" aria-label="to" /> {toNode}
                </span>
              ) : (
                <span className="muted">{reason}</span>
              )}
            </li>
          ))}
          {changes.length > LINES_MAX && <li className="muted">and {changes.length - LINES_MAX} more</li>}
        </ul>
      )}
      {volumes.length > 0 && (
        <Notice tone="warn" title={`${id} holds ${plural(volumes.length, "persistent volume")}`}>
          {volumes.slice(0, LINES_MAX).map(({ namespace, name, usedBytes, workloads }) => (
            <p key={`${namespace}/${name}`}>
              {namespace}/{name} ({formatBytes(usedBytes)}){workloads.length > 0 && `, used by ${workloads.join(", ")}`}
            </p>
          ))}
          <p className="muted">
            A drain moves each with its replicas. If a volume cannot move, its replicas stop until the node is
            uncordoned.
          </p>
        </Notice>
      )}
      {erased.length > 0 && (
        <Notice tone="warn" title="This data is erased when its replicas move">
          {erased.slice(0, LINES_MAX).map(({ kind, name, replicaId }) => (
            <p key={`${replicaId} ${name}`}>
              {name} ({kind} volume of {replicaId})
            </p>
          ))}
        </Notice>
      )}
    </>
  );
}

function MaintenanceDialog({ id, drain, onClose }: { id: string; drain: boolean; onClose(): void }) {
  const forecast = useApi("Simulate", { dropNodes: [id] }, { everyMs: 10_000 });
  const verb = drain ? "Drain" : "Cordon";
  return (
    <Confirm
      title={`${verb} ${id}`}
      action={verb}
      wide
      danger={drain}
      disabled={!forecast.isFetchedAfterMount}
      done={drain ? `Draining ${id}` : `Cordoned ${id}`}
      onConfirm={(eraseData) => call("UpdateNode", { id, cordoned: true, draining: drain || undefined, eraseData })}
      onClose={onClose}
    >
      <p>
        {drain
          ? "Replicas move to other nodes. Replacements start first, and minAvailable and disruption budgets are respected. The node takes no new replicas until it is uncordoned."
          : "The node takes no new replicas until it is uncordoned. Its current replicas keep running."}
      </p>
      <h3>{drain ? "Forecast" : "Forecast, if its replicas have to leave later"}</h3>
      <Async of={{ data: forecast.isFetchedAfterMount ? forecast.data : undefined, error: forecast.error }}>
        {(data) => <Forecast id={id} forecast={data} />}
      </Async>
    </Confirm>
  );
}

export function Maintenance({ view: { node } }: { view: NodeView }) {
  const [open, setOpen] = useState<"cordon" | "drain">();
  const uncordon = useAction("UpdateNode", { done: `Uncordoned ${node.id}` });
  if (!useCan("UpdateNode")) return null;
  return (
    <>
      {node.cordoned || node.draining ? (
        <Button
          busy={uncordon.isPending}
          onClick={() => uncordon.mutate({ id: node.id, cordoned: false, draining: false })}
        >
          Uncordon
        </Button>
      ) : (
        <Button onClick={() => setOpen("cordon")}>Cordon</Button>
      )}
      {!node.draining && <Button onClick={() => setOpen("drain")}>Drain</Button>}
      {open && <MaintenanceDialog id={node.id} drain={open === "drain"} onClose={() => setOpen(undefined)} />}
    </>
  );
}
