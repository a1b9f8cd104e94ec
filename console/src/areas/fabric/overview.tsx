import { CircleAlert, CircleCheck, TriangleAlert } from "lucide-react";
import { type Schema, useApi, useNamespace, usePermissions } from "@/api";
import {
  Async,
  Badge,
  Card,
  capitalize,
  Empty,
  formatCount,
  Link,
  Meter,
  outOf,
  Page,
  Prose,
  path,
  plural,
  Stat,
} from "@/ui";
import { EventList } from "@/ui/events";
import { AddDevice } from "./add-device";
import { classIcon, isReady, nodeStatus, Reserved } from "./node-status";
import { hrefOf, type Problem, subjectOf, toneOf } from "./problems";
import { type NodeView, useNodes } from "./use-nodes";

type Status = Schema<"GetStatusResponse">;

const PROBLEMS_MAX = 8;
const TILES_MAX = 24;
const PROBLEMS_EVERY_MS = 5_000;

function Count({ label, href, ready, total }: { label: string; href: string; ready: number; total: number }) {
  return (
    <Stat label={<Link href={href}>{label}</Link>} value={outOf(formatCount(ready), formatCount(total))}>
      <Meter label={label} value={ready} max={total} tone={ready < total ? "warn" : "ok"} />
    </Stat>
  );
}

function ProblemItem({ problem }: { problem: Problem }) {
  const [tone, href, subject] = [toneOf(problem), hrefOf(problem), subjectOf(problem)];
  return (
    <li className={`problem tone-${tone}`}>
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
          <Prose text={problem.cause} />
        </div>
        <div className="hint">
          <Prose text={`Next: ${problem.nextStep}`} />
        </div>
      </div>
    </li>
  );
}

function Problems({ problems, omitted }: Schema<"ListProblemsResponse">) {
  if (!problems.length) return <Empty icon={CircleCheck} title="Nothing needs attention" />;
  const more = Math.max(0, problems.length - PROBLEMS_MAX) + omitted;
  return (
    <ul className="list">
      {problems.slice(0, PROBLEMS_MAX).map((problem) => (
        <ProblemItem key={problem.id} problem={problem} />
      ))}
      {more > 0 && (
        <li className="muted">
          <Prose text={`and ${formatCount(more)} more: \`cloudlessctl get problems -A\` lists them`} />
        </li>
      )}
    </ul>
  );
}

function Coordinators({ status, problems }: { status: Status; problems: Problem[] }) {
  const silent = problems.filter(({ kind, reason }) => kind === "coordinator" && reason === "Silent");
  return (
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
  const ready = nodes.data?.filter(({ node }) => isReady(node));
  const found = useApi("ListProblems", scope, { everyMs: PROBLEMS_EVERY_MS });
  const problems = found.data?.problems;
  const count = (problems?.length ?? 0) + (found.data?.omitted ?? 0);
  const worst = problems?.[0] && toneOf(problems[0]);
  return (
    <Page
      title="Overview"
      badge={problems && <Badge tone={worst ?? "ok"}>{worst ? plural(count, "problem") : "Healthy"}</Badge>}
      description={status.data && `${status.data.trustDomain} · Cloudless ${status.data.version}`}
      actions={<AddDevice />}
    >
      <Async of={status}>
        {(data) => (
          <>
            <div className="stats">
              {seesNodes && <Count label="Nodes ready" href="/nodes" ready={data.nodesReady} total={data.nodesTotal} />}
              <Count label="Replicas ready" href="/replicas" ready={data.replicasReady} total={data.replicasDesired} />
              {ready && <Reserved name="CPU" nodes={ready} resource="cpuMillis" />}
              {ready && <Reserved name="Memory" nodes={ready} resource="memoryBytes" />}
            </div>
            <div className="columns overview">
              <Card title="Needs attention" flush>
                <Async of={found}>{(answer) => <Problems {...answer} />}</Async>
              </Card>
              <div className="stack">
                {seesNodes && (
                  <Card title="Nodes" actions={<Link href="/nodes">All nodes</Link>}>
                    <Async of={nodes}>{(views) => <NodeTiles nodes={views} />}</Async>
                  </Card>
                )}
                {data.coordinators.length > 0 && (
                  <Card title="Coordinators" flush>
                    <Coordinators status={data} problems={problems ?? []} />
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
