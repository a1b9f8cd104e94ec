// The candidates of a placement as stacked bars: one segment for each term's value times its weight.
import type { Schema } from "@/api";
import { Badge, capitalize } from "@/ui";
import { NodeLink } from "@/ui/resource";

type Term = Schema<"ScoreTerm">;

const PENALTIES = ["network_penalty", "preference"];

function points({ name, value, weight }: Term): number {
  return (PENALTIES.includes(name) ? -1 : 1) * value * weight;
}

function label(name: string): string {
  return name === "preference" ? "Unmet preferences" : capitalize(name.replaceAll("_", " "));
}

function describe(term: Term): string {
  return `${label(term.name)} ${points(term).toFixed(3)} (${term.value.toFixed(2)} × ${term.weight.toFixed(2)})`;
}

function extent(terms: Term[], sign: number): number {
  return terms.reduce((sum, term) => sum + Math.max(sign * points(term), 0), 0);
}

/** Penalties extend to the left of the axis, on the same scale. */
function Side({ terms, sign, span }: { terms: Term[]; sign: number; span: number }) {
  if (!span) return null;
  return (
    <span className={sign < 0 ? "score-side score-minus" : "score-side"} style={{ flexGrow: span * 1000 }}>
      {terms
        .filter((term) => sign * points(term) > 0)
        .map((term) => (
          <span
            key={term.name}
            data-term={term.name}
            title={describe(term)}
            style={{ width: `${(100 * sign * points(term)) / span}%` }}
          />
        ))}
    </span>
  );
}

export function ScoreChart({ decision: { candidates, nodeId } }: { decision: Schema<"PlacementDecision"> }) {
  const widest = (sign: number) => Math.max(...candidates.map(({ terms }) => extent(terms, sign)));
  const names = [...new Set(candidates.flatMap(({ terms }) => terms.map((term) => term.name)))];
  const chosen = candidates.find((candidate) => candidate.nodeId === nodeId)?.terms;
  return (
    <figure className="score-chart" aria-label="Scores of the best nodes">
      {candidates.map((candidate) => (
        <div key={candidate.nodeId} className="score-row">
          <span className="score-node">
            <span className="truncate">
              <NodeLink id={candidate.nodeId} />
            </span>
            {candidate.nodeId === nodeId && <Badge tone="ok">Chosen</Badge>}
          </span>
          <span className="score-bar" role="img" aria-label={candidate.terms.map(describe).join(", ")}>
            <Side terms={candidate.terms} sign={-1} span={widest(-1)} />
            <Side terms={candidate.terms} sign={1} span={widest(1)} />
          </span>
          <span className="score-total">{candidate.total.toFixed(3)}</span>
        </div>
      ))}
      <figcaption className="score-legend">
        {names.map((name) => {
          const term = chosen?.find((each) => each.name === name);
          return (
            <span key={name}>
              <i data-term={name} /> {label(name)}{" "}
              {term && (
                <span className="muted">
                  {term.value.toFixed(2)} × {term.weight.toFixed(2)}
                </span>
              )}
            </span>
          );
        })}
      </figcaption>
      <p className="hint">
        The figures are value × weight on {nodeId}. Penalties are subtracted, and extend to the left.
      </p>
    </figure>
  );
}
