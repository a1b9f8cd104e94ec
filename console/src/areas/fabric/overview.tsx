import { CircleAlert, CircleCheck, TriangleAlert } from "lucide-react";
import { useMemo } from "react";
import { type Schema, useApi, useLive, useNamespace, usePermissions } from "@/api";
import {
  Async,
  Badge,
  Card,
  capitalize,
  Empty,
  formatBytes,
  formatCount,
  formatCpu,
  Link,
  Meter,
  Page,
  Prose,
  path,
  plural,
  Stat,
} from "@/ui";
import { EventList } from "@/ui/events";
import { AddDevice } from "./add-device";
import { findProblems, isSilent, type Problem } from "./attention";
import { classIcon, isReady, nodeStatus, type Resource } from "./node-status";
import { type NodeView, useNodes } from "./use-nodes";

type Status = Schema<"GetStatusResponse">;

const PROBLEMS_MAX = 8;
const TILES_MAX = 24;

function Count({ label, href, ready, total }: { label: string; href: string; ready: number; total: number }) {
  return (
    <Stat
      label={<Link href={href}>{label}</Link>}
      value={
        <>
          {formatCount(ready)} <small>of {formatCount(total)}</small>
        </>
      }
    >
      <Meter label={label} value={ready} max={total} tone={ready < total ? "warn" : "ok"} />
    </Stat>
  );
}

function Capacity({ label, nodes, resource }: { label: string; nodes: NodeView[]; resource: Resource }) {
  const format = resource === "cpuMillis" ? formatCpu : formatBytes;
  const ready = nodes.filter(({ node }) => isReady(node));
  const capacity = ready.reduce((sum, { node }) => sum + Number(node.device?.capacity?.[resource] ?? 0), 0);
  const reserved = ready.reduce((sum, view) => sum + Number(view.reserved?.[resource] ?? 0), 0);
  return (
    <Stat
      label={label}
      value={
        <>
          {format(reserved)} <small>of {format(capacity)}</small>
        </>
      }
    >
      <Meter label={label} value={reserved} max={capacity} />
    </Stat>
  );
}

function Problems({ problems }: { problems: Problem[] }) {
  if (!problems.length) return <Empty icon={CircleCheck} title="Nothing needs attention" />;
  return (
    <ul className="list">
      {problems.slice(0, PROBLEMS_MAX).map(({ tone, subject, text, href }) => (
        <li key={`${subject} ${text}`} className={`problem tone-${tone}`}>
          {tone === "danger" ? <CircleAlert /> : <TriangleAlert />}
          <div className="grow">
            <div className="strong">
              {href ? (
                <Link href={href} className="row-link">
                  {subject}
                </Link>
              ) : (
                subject
              )}
            </div>
            <div className="muted">
              <Prose text={capitalize(text)} />
            </div>
          </div>
        </li>
      ))}
      {problems.length > PROBLEMS_MAX && (
        <li className="muted">and {formatCount(problems.length - PROBLEMS_MAX)} more</li>
      )}
    </ul>
  );
}

function Coordinators({ status }: { status: Status }) {
  return (
    <ul className="list">
      {status.coordinators.map((view) => {
        const { id, version, apiAddresses } = view.coordinator ?? {};
        const leader = id === status.leaderId;
        return (
          <li key={id}>
            <span className="row-link">{id}</span>
            <span className="grow muted truncate">{[apiAddresses?.[0], version].filter(Boolean).join(" · ")}</span>
            {isSilent(view) ? (
              <Badge tone="warn">Unreachable</Badge>
            ) : (
              <Badge tone={leader ? "ok" : "neutral"}>{leader ? "Leader" : capitalize(view.role || "member")}</Badge>
            )}
          </li>
        );
      })}
      {status.role === "follower" && (
        <li className="hint">
          Reported by {status.coordinatorId}. Only the leader knows whether every member answers.
        </li>
      )}
    </ul>
  );
}

function NodeTiles({ nodes }: { nodes: NodeView[] }) {
  if (!nodes.length) return <p className="muted">No device has joined yet.</p>;
  return (
    <ul className="node-tiles">
      {nodes.slice(0, TILES_MAX).map((view) => {
        const [text, tone] = nodeStatus(view);
        const Icon = classIcon(view.node);
        return (
          <li key={view.node.id}>
            <Link href={path`/nodes/${view.node.id}`} className={`tone-${tone}`}>
              <Icon />
              <span className="grow">
                <span className="truncate">{view.node.id}</span>
                <span className="hint truncate">{text === "Ready" ? plural(view.replicas, "replica") : text}</span>
              </span>
            </Link>
          </li>
        );
      })}
    </ul>
  );
}

export function OverviewPage() {
  const { scope, namespace } = useNamespace();
  const allowed = usePermissions();
  const seesNodes = allowed?.has("WatchNodes");
  const status = useApi("GetStatus", { omitStateHash: true });
  const nodes = useNodes(!!seesNodes);
  const workloads = useLive("WatchWorkloads", scope);
  const incidents = useApi("ListIncidents", { ...scope, pageSize: 1 }, { everyMs: 15_000 }).data?.incidents.length;
  const nodesKnown = seesNodes === false || nodes.data !== undefined;
  const problems = useMemo(
    () =>
      status.data && workloads.data && nodesKnown
        ? findProblems(status.data, nodes.data ?? [], workloads.data, incidents ?? 0)
        : undefined,
    [status.data, nodes.data, nodesKnown, workloads.data, incidents],
  );
  const worst = problems?.[0]?.tone;
  return (
    <Page
      title="Overview"
      badge={problems && <Badge tone={worst ?? "ok"}>{worst ? plural(problems.length, "problem") : "Healthy"}</Badge>}
      description={status.data && `${status.data.trustDomain} · Cloudless ${status.data.version}`}
      actions={<AddDevice />}
    >
      <Async of={status}>
        {(data) => (
          <>
            <div className="stats">
              {seesNodes && <Count label="Nodes ready" href="/nodes" ready={data.nodesReady} total={data.nodesTotal} />}
              <Count label="Replicas ready" href="/replicas" ready={data.replicasReady} total={data.replicasDesired} />
              {nodes.data && <Capacity label="CPU reserved" nodes={nodes.data} resource="cpuMillis" />}
              {nodes.data && <Capacity label="Memory reserved" nodes={nodes.data} resource="memoryBytes" />}
            </div>
            <div className="columns overview">
              <Card title="Needs attention" flush>
                <Async of={{ data: problems, error: nodes.error ?? workloads.error }}>
                  {(found) => <Problems problems={found} />}
                </Async>
              </Card>
              <div className="stack">
                {seesNodes && (
                  <Card title="Nodes" actions={<Link href="/nodes">All nodes</Link>}>
                    <Async of={nodes}>{(views) => <NodeTiles nodes={views} />}</Async>
                  </Card>
                )}
                {data.coordinators.length > 0 && (
                  <Card title="Coordinators" flush>
                    <Coordinators status={data} />
                  </Card>
                )}
              </div>
            </div>
            <Card title="Recent events" actions={<Link href="/events">All events</Link>} flush>
              <EventList namespace={namespace} limit={8} filter={false} />
            </Card>
          </>
        )}
      </Async>
    </Page>
  );
}
