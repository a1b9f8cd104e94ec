// Why an app's services fail, where it answers, and what it runs.
import { useApi, useCan, useLive } from "@/api";
import {
  Card,
  type Column,
  enumLabel,
  KeyValue,
  Link,
  Message,
  Notice,
  path,
  plural,
  Table,
  Time,
  withParams,
} from "@/ui";
import { LastLines } from "@/ui/merged-logs";
import { hrefIn, keyOf, nameOf, StatusBadge, statusColumn } from "@/ui/resource";
import { type App, updateOf, useAppFacts } from "../home/app-facts";
import { ProblemItem } from "../home/problems";
import { WhyPending } from "../workloads/placement";
import {
  hasRuns,
  isPending,
  type Replica,
  replicaStatus,
  restartsOf,
  sourcesOf,
  type Workload,
  workloadStatus,
} from "../workloads/status";
import { READY } from "../workloads/workload-list";
import { AppDomains } from "./domains";
import { AppEvents } from "./events";
import { GitCard } from "./git";
import { serviceOf, useWorkloads } from "./members";
import { useSleepRows } from "./sleep";

const EXPLAINED_MAX = 4;
const RECENT_MS = 60_000;

const COLUMNS: Column<Workload>[] = [
  { header: "Service", value: serviceOf },
  { header: "Image", value: (workload) => sourcesOf(workload.spec), hide: "phone" },
  statusColumn(workloadStatus, 126),
  READY,
];

function causeOf(replica: Replica): string {
  const containers = replica.status?.containers ?? [];
  const container = containers.find((each) => each.state !== "running" && each.reason !== "Completed") ?? containers[0];
  const exited = container?.state === "exited";
  const [reason, code] = exited
    ? [container.reason, container.exitCode]
    : [container?.lastReason, container?.lastExitCode];
  const end = reason === "OOMKilled" ? "it exceeded its memory limit" : code ? `it exited with status ${code}` : "";
  const restarts = restartsOf(replica) ? plural(restartsOf(replica), "restart") : "";
  return [end || container?.message || replica.status?.message, restarts].filter(Boolean).join("; ");
}

function crashedLately({ status }: Replica): boolean {
  const isRecent = (ms: string) => !Number(ms) || Date.now() - Number(ms) < RECENT_MS;
  return !!status?.containers.some((each) => each.lastExitCode && isRecent(each.startedAtMs));
}

function Trouble({ workload }: { workload: Workload }) {
  const { namespace, name } = nameOf(workload);
  const replicas = useLive("WatchReplicas", { namespace, workload: name, omitScores: true }).data ?? [];
  const mayRead = useCan("ReadLogs", namespace);
  const failing = replicas.findLast((each) => replicaStatus(each)[0] === "danger");
  // Between two crashes a replica looks healthy.
  const replica = failing ?? replicas.findLast((each) => !each.stopping && crashedLately(each));
  const pending = replicas.find(isPending);
  if (pending && !replica) return <WhyPending replica={pending} />;
  const isProgressing = workloadStatus(workload)[0] === "info";
  if (!replica && isProgressing && (hasRuns(workload) || !workload.status?.message)) return null;
  return (
    <Notice
      tone={replica ? "danger" : isProgressing ? "info" : "warn"}
      title={`${serviceOf(workload)} ${replica ? "is failing" : "is not ready"}`}
    >
      <Message text={(replica && causeOf(replica)) || workload.status?.message || ""} />
      {replica && mayRead && (
        <>
          <LastLines of={{ namespace, replicaId: replica.id }} version={restartsOf(replica)} />
          <Link href={withParams({ tab: "logs", service: name })}>All logs of {serviceOf(workload)}</Link>
        </>
      )}
      {replica && !mayRead && <Link href={path`/replicas/${namespace}/${replica.id}`}>{replica.id}</Link>}
    </Notice>
  );
}

function Facts({ app }: { app: App }) {
  const { addresses, protection } = useAppFacts(nameOf(app).namespace)(app);
  const [current, update, latest] = [app.history.at(-1), updateOf(app), app.update?.updates.at(-1)];
  const links = addresses?.map(({ text, url }) =>
    url ? (
      <a key={text} href={url} target="_blank" rel="noreferrer">
        {text}
      </a>
    ) : (
      <span key={text}>{text}</span>
    ),
  );
  const sleep = useSleepRows(app);
  const source = current?.origin.startsWith("/console") ? "console" : current?.origin;
  return (
    <Card title="App">
      <KeyValue
        items={[
          [
            "Address",
            links?.length ? (
              <span key="links" className="route-links">
                {links}
              </span>
            ) : (
              ""
            ),
          ],
          ...sleep,
          protection && ["Data", <StatusBadge key="data" status={protection} />],
          update && ["Images", <StatusBadge key="update" status={update} />],
          latest && [
            latest.restores ? "Latest restore" : "Latest update",
            latest.restores
              ? latest.message
              : [enumLabel(latest.phase, "APP_UPDATE_PHASE_"), latest.cause || latest.message]
                  .filter(Boolean)
                  .join(": "),
          ],
          current && ["Source", `${current.sourceType}, from ${source}`],
          current && [
            "Revision",
            <span key="revision">
              {current.number}, <Time ms={current.createdAtMs} />
            </span>,
          ],
        ]}
      />
    </Card>
  );
}

export function AppOverview({ app }: { app: App }) {
  const { namespace, name } = nameOf(app);
  const workloads = useWorkloads(app);
  const rank = (workload: Workload) => ["danger", "warn", "info"].indexOf(workloadStatus(workload)[0]);
  const unwell = workloads.data?.filter((each) => rank(each) >= 0).sort((a, b) => rank(a) - rank(b)) ?? [];
  // `Trouble` explains a failing workload better.
  const problems = useApi("ListProblems", { namespace }).data?.problems.filter(
    (each) => each.app === name && each.namespace === namespace && (each.kind !== "workload" || each.actions.length),
  );
  const message = app.status?.message;
  return (
    <>
      {app.status?.phase === "Sleeping" && (
        <Notice tone="neutral" title="The app is asleep">
          It has no containers now. The next request wakes it.
        </Notice>
      )}
      {!unwell.length && app.status && message && !problems?.some(({ cause }) => cause === message) && (
        <Notice tone={app.status.phase === "Degraded" ? "danger" : "info"}>
          <Message text={message} />
        </Notice>
      )}
      {unwell.slice(0, EXPLAINED_MAX).map((workload) => (
        <Trouble key={keyOf(workload)} workload={workload} />
      ))}
      {!!problems?.length && (
        <Card title="Needs attention" flush>
          <ul className="list">
            {problems.map((problem) => (
              <ProblemItem key={problem.id} problem={problem} />
            ))}
          </ul>
        </Card>
      )}
      <div className="columns">
        <Card title="Services" flush>
          <Table
            label="services"
            of={workloads}
            columns={COLUMNS}
            rowKey={keyOf}
            href={hrefIn("workloads")}
            sort="Service"
            filter={false}
          />
        </Card>
        <Facts app={app} />
      </div>
      <AppDomains app={app} />
      {app.spec?.git?.url && <GitCard app={app} />}
      <Card title="Events" flush>
        <AppEvents app={app} />
      </Card>
    </>
  );
}
