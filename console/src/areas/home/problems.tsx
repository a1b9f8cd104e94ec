// What needs attention. The coordinator decides what is a problem.
import "./problems.css";
import { BellOff, CircleAlert, CircleCheck, TriangleAlert } from "lucide-react";
import { type ReactNode, useState } from "react";
import { Can, type Schema, useApi, useNamespace } from "@/api";
import { Async, Card, capitalize, Empty, formatCount, IconButton, Link, Page, Prose, path } from "@/ui";
import { pageOf } from "@/ui/resource";
import { SilenceForm } from "../notify/silences";
import { ProblemActions } from "./problem-actions";

export type Problem = Schema<"Problem">;

export function useProblems() {
  return useApi("ListProblems", useNamespace().scope);
}

export function toneOf({ severity }: Problem): "danger" | "warn" {
  return severity === "warning" ? "warn" : "danger";
}

function subjectOf({ kind, namespace, name, title }: Problem): string {
  if (title) return title;
  return [capitalize(kind), namespace && name ? `${namespace}/${name}` : name].filter(Boolean).join(" ");
}

function hrefOf({ kind, namespace, name, reason }: Problem): string | undefined {
  if (reason === "Incidents") return "/incidents";
  const pages: Record<string, string> = {
    backup: "/backups",
    channel: "/notifications",
    nodes: "/nodes",
    node: path`/nodes/${name}`,
    storage: name ? path`/nodes/${name}` : "/buckets",
  };
  return pages[kind] ?? (name ? pageOf(kind, namespace, name) : undefined);
}

export function ProblemItem({ problem, action }: { problem: Problem; action?: ReactNode }) {
  const [tone, href, subject] = [toneOf(problem), hrefOf(problem), subjectOf(problem)];
  return (
    <li className={`problem tone-${tone}`}>
      {tone === "danger" ? <CircleAlert /> : <TriangleAlert />}
      <div className="grow">
        <div>
          {href ? (
            <Link href={href} className="row-link">
              {subject}
            </Link>
          ) : (
            <span className="row-link">{subject}</span>
          )}
          {": "}
          <Prose text={problem.cause} />
        </div>
        <div className="hint">
          <Prose text={`Next: ${problem.nextStep}`} />
        </div>
        <ProblemActions problem={problem} subject={subject} />
      </div>
      {action}
    </li>
  );
}

export function ProblemsPage() {
  const [silencing, setSilencing] = useState<Problem>();
  // The reason of a failing workload changes while it keeps failing.
  const filtersOf = (problem: Problem) => (problem.kind === "workload" ? { ...problem, reason: "" } : problem);
  const silence = (problem: Problem) => (
    <Can rpc="CreateSilence">
      <IconButton
        icon={BellOff}
        label={`Silence ${subjectOf(problem)}`}
        onClick={() => setSilencing(filtersOf(problem))}
      />
    </Can>
  );
  return (
    <Page title="Problems" description="All that needs attention, the most severe first.">
      <Card flush>
        <Async of={useProblems()}>
          {({ problems, omitted }) =>
            problems.length ? (
              <ul className="list">
                {problems.map((problem) => (
                  <ProblemItem key={problem.id} problem={problem} action={silence(problem)} />
                ))}
                {omitted > 0 && <li className="muted">and {formatCount(omitted)} more</li>}
              </ul>
            ) : (
              <Empty icon={CircleCheck} title="Nothing needs attention" />
            )
          }
        </Async>
      </Card>
      {silencing && <SilenceForm initial={silencing} onClose={() => setSilencing(undefined)} />}
    </Page>
  );
}
