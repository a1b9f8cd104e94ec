import { ClipboardCheck, LayoutGrid, Plus } from "lucide-react";
import { useMemo } from "react";
import { Can, useApi, useCan, useLive, useNamespace } from "@/api";
import { Async, Badge, Card, Empty, ErrorNotice, formatCount, Link, LinkButton, Page, plural, TableCard } from "@/ui";
import { hrefIn, keyOf, NAME, NAMESPACE, statusColumn } from "@/ui/resource";
import { AddDevice } from "../fabric/add-device";
import { type Workload, workloadStatus } from "../workloads/status";
import { READY } from "../workloads/workload-list";
import { AppCards } from "./app-cards";
import { APP_LABEL } from "./app-facts";
import { Guide } from "./guide";
import { ProblemItem, toneOf, useProblems } from "./problems";

const PROBLEMS_MAX = 3;
const TASKS_MAX = 20;
const OTHERS_MAX = 10;
const COLUMNS = [NAME, NAMESPACE, statusColumn(workloadStatus, 126), READY];
// A workload with one of these labels belongs to an app, a workflow or the fabric.
const OWNERS = [APP_LABEL, "cloudless.dev/managed-by", "cloudless.dev/workflow"];

function Attention({ found: { data, error } }: { found: ReturnType<typeof useProblems> }) {
  const inbox = useApi(
    "ListHumanTasks",
    { ...useNamespace().scope, mine: true, pageSize: TASKS_MAX },
    { everyMs: 15_000 },
  );
  const tasks = inbox.data?.tasks.length ?? 0;
  const problems = data?.problems ?? [];
  const count = problems.length + (data?.omitted ?? 0);
  if (error) return <ErrorNotice error={error} />;
  if (!count && !tasks) return null;
  const all = count > PROBLEMS_MAX && <Link href="/problems">All {formatCount(count)} problems</Link>;
  return (
    <Card title="Needs attention" actions={all} flush>
      <ul className="list">
        {problems.slice(0, PROBLEMS_MAX).map((problem) => (
          <ProblemItem key={problem.id} problem={problem} />
        ))}
        {tasks > 0 && (
          <li className="problem tone-info">
            <ClipboardCheck />
            <Link href="/tasks" className="row-link">
              {inbox.data?.nextPageToken ? "Tasks" : plural(tasks, "task")} for you to answer
            </Link>
          </li>
        )}
      </ul>
    </Card>
  );
}

function Summary() {
  const status = useApi("GetStatus", { omitStateHash: true }).data;
  const seesNodes = useCan("ListNodes");
  if (!status) return "\u00a0";
  const nodes = `${status.nodesReady} of ${plural(status.nodesTotal, "node")} ready · `;
  return `${seesNodes ? nodes : ""}Cloudless ${status.version}`;
}

function Others({ workloads }: { workloads: Workload[] }) {
  const rows = workloads.toSorted((a, b) => keyOf(a).localeCompare(keyOf(b))).slice(0, OTHERS_MAX);
  return (
    <TableCard
      title="Workloads without an app"
      actions={workloads.length > OTHERS_MAX && <Link href="/workloads">All workloads</Link>}
      rows={rows}
      columns={COLUMNS}
      rowKey={keyOf}
      href={hrefIn("workloads")}
    />
  );
}

export function HomePage() {
  const { scope } = useNamespace();
  const apps = useLive("WatchApps", scope);
  const workloads = useLive("WatchWorkloads", scope).data;
  const others = useMemo(
    () => workloads?.filter(({ metadata }) => !OWNERS.some((label) => metadata?.labels[label])),
    [workloads],
  );
  const empty = workloads?.length === 0;
  const found = useProblems();
  const worst = found.data?.problems[0];
  const count = (found.data?.problems.length ?? 0) + (found.data?.omitted ?? 0);
  const hint = useCan("ApplyWorkloads") && "An app comes from a Compose file, manifests or a git repository.";
  return (
    <Page
      title="Apps"
      badge={
        worst ? (
          <Link href="/problems">
            <Badge tone={toneOf(worst)}>{plural(count, "problem")}</Badge>
          </Link>
        ) : (
          found.data && <Badge tone="ok">Healthy</Badge>
        )
      }
      description={<Summary />}
      actions={
        <>
          <AddDevice variant="default" />
          <Can rpc="ApplyWorkloads">
            <LinkButton href="/deploy" variant="primary" icon={Plus}>
              New app
            </LinkButton>
          </Can>
        </>
      }
    >
      <div className={empty ? "home-notes" : "home-notes home-notes-after"}>
        {!empty && <Attention found={found} />}
        <Guide />
        {empty && <Attention found={found} />}
      </div>
      <h2 className="visually-hidden">All apps</h2>
      <Async of={apps}>
        {(list) =>
          list.length ? (
            <AppCards apps={list} />
          ) : (
            others?.length === 0 && (
              <Empty icon={LayoutGrid} title="No apps">
                {hint}
              </Empty>
            )
          )
        }
      </Async>
      {!!others?.length && <Others workloads={others} />}
    </Page>
  );
}
