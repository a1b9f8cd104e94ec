// Why a replica is on its node, or what would make a pending one fit.
import { type Schema, useApi } from "@/api";
import {
  Async,
  Card,
  type Column,
  capitalize,
  formatBytes,
  Message,
  Notice,
  Prose,
  plural,
  TableCard,
  Time,
} from "@/ui";
import { ScoreChart } from "./score-chart";
import { isPending, type Replica } from "./status";

type Rejection = Schema<"FilterRejection">;

function useExplanation(namespace: string, name: string, replica: Replica | undefined) {
  // Each answer runs the scheduler, so it is asked for less often than other reads.
  return useApi("ExplainPlacement", { namespace, name, replicaId: replica?.id }, { everyMs: 10_000 });
}

function Remedies({ answer }: { answer: Schema<"ExplainPlacementResponse"> }) {
  if (answer.decision?.nodeId) return <p>It now fits on {answer.decision.nodeId}.</p>;
  if (!answer.remedies.length) return <p>No single change that was tried would make it fit.</p>;
  return (
    <>
      <p className="remedies-title">It would fit if you</p>
      <ul className="remedies">
        {answer.remedies.map(({ change, nodeId, path }) => (
          <li key={change + nodeId}>
            <Prose text={change} />
            {nodeId && <span className="muted"> (on {nodeId})</span>} {path && <code>{path}</code>}
          </li>
        ))}
      </ul>
    </>
  );
}

export function WhyPending({ replica }: { replica: Replica }) {
  const { data } = useExplanation(replica.namespace, replica.workload, replica);
  const summary = replica.placement?.summary || replica.status?.message;
  if (!summary) return null;
  return (
    <Notice tone="warn" title={`${replica.id} is pending`}>
      <Message text={summary} />
      {data && !data.decision?.nodeId && <Remedies answer={data} />}
    </Notice>
  );
}

function countOf({ nodeCount, nodeIds }: Rejection): number {
  return Math.max(nodeCount, nodeIds.length);
}

function someNodes(rejection: Rejection): string {
  const shown = rejection.nodeIds.slice(0, 8);
  const more = countOf(rejection) - shown.length;
  return shown.join(", ") + (more > 0 ? ` and ${more} more` : "");
}

const UNITS: Record<string, number> = { Ki: 2 ** 10, Mi: 2 ** 20 };

/** The scheduler writes exact quantities, such as 24517348Ki. */
function rounded(text: string): string {
  return text.replace(/\b(\d{4,})([KM]i)\b/g, (_, count, unit) => formatBytes(count * (UNITS[unit] ?? 1)));
}

const REJECTIONS: Column<Rejection>[] = [
  { header: "Filter", value: (rejection) => rejection.filter, width: 100 },
  { header: "Reason", value: (rejection) => rounded(capitalize(rejection.reason)), wrap: true },
  { header: "Nodes", value: countOf, cell: someNodes, wrap: true },
];

function Decision({ title, decision }: { title: string; decision: Schema<"PlacementDecision"> }) {
  const rejections = decision.rejections.filter(countOf);
  return (
    <>
      {decision.nodeId && (
        <Card
          title={title}
          actions={
            <span className="hint">
              {plural(decision.nodesConsidered, "node")} considered <Time ms={decision.decidedAtMs} />
            </span>
          }
        >
          <p>{capitalize(decision.summary)}</p>
          {decision.candidates.length > 0 && <ScoreChart decision={decision} />}
        </Card>
      )}
      {rejections.length > 0 && (
        <TableCard
          title="Nodes that were ruled out"
          label="filters"
          rows={rejections}
          columns={REJECTIONS}
          rowKey={(each) => each.filter + each.reason}
          param="filters-"
        />
      )}
    </>
  );
}

interface PlacementProps {
  namespace: string;
  workload: string;
  /** Absent: where a new replica would go. */
  replica?: Replica;
}

function Explanation({ namespace, workload, replica }: PlacementProps) {
  const explanation = useExplanation(namespace, workload, replica);
  return (
    <Async of={explanation}>
      {(answer) => (
        <>
          {replica && isPending(replica) && <WhyPending replica={replica} />}
          {!replica && !answer.decision?.nodeId && (
            <Notice tone="warn" title="A new replica would not fit">
              <p>{capitalize(answer.decision?.summary ?? "")}</p>
              <Remedies answer={answer} />
            </Notice>
          )}
          {answer.decision && <Decision title="Where it would go now" decision={answer.decision} />}
        </>
      )}
    </Async>
  );
}

function Recorded({ replica: { namespace, id, nodeId } }: { replica: Replica }) {
  return (
    <Async of={useApi("GetReplica", { namespace, id })}>
      {({ replica }) =>
        replica?.placement && <Decision title={`Why it is on ${nodeId}`} decision={replica.placement} />
      }
    </Async>
  );
}

export function Placement(props: PlacementProps) {
  return props.replica?.nodeId ? <Recorded replica={props.replica} /> : <Explanation {...props} />;
}
