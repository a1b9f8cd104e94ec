import { useMemo } from "react";
import { useCan, useLive } from "@/api";
import {
  Async,
  Empty,
  enumLabel,
  type Loadable,
  Message,
  NONE,
  Notice,
  outOf,
  Page,
  plural,
  Stat,
  Tabs,
  Time,
  useParam,
} from "@/ui";
import { EventTable, newestFirst, useEvents } from "@/ui/events";
import { MergedLogs } from "@/ui/merged-logs";
import { nameOf, oneOf, type ResourceName, StatusBadge } from "@/ui/resource";
import { Placement, WhyPending } from "./placement";
import { ReplicaChoice, ReplicaTerminal } from "./replica-access";
import { ReplicaTable } from "./replica-table";
import { Revisions, RolloutNotice, Runs } from "./rollouts";
import { WorkloadDetails } from "./spec";
import {
  hasRuns,
  isPending,
  type Replica,
  readiness,
  restartsOf,
  typeOf,
  type Workload,
  workloadStatus,
} from "./status";
import { WorkloadActions } from "./workload-actions";

/** Its own events and those of its replicas, including replicas that are gone. */
function WorkloadEvents({ namespace, name }: ResourceName) {
  const own = useEvents({ namespace, resource: `workload/${namespace}/${name}` });
  const others = useEvents({ namespace, resource: "replica/", limit: 1000 });
  const data = useMemo(() => {
    const related = others.data?.filter(({ resource }) => resource.replace(/-[^-]*$/, "") === `replica/${name}`);
    return related && own.data?.concat(related).sort(newestFirst);
  }, [own.data, others.data, name]);
  return <EventTable of={{ data, error: own.error ?? others.error }} />;
}

function Stats({ workload, replicas }: { workload: Workload; replicas: Replica[] | undefined }) {
  const [have, want] = readiness(workload) ?? [];
  const nodes = new Set(replicas?.flatMap(({ nodeId }) => nodeId || []));
  const { rollout, status, spec } = workload;
  return (
    <div className="stats workload-figures">
      <Stat label={hasRuns(workload) ? "Completions" : "Ready"} value={have === undefined ? NONE : outOf(have, want)}>
        {status?.pending ? `${status.pending} pending` : nodes.size > 0 && `on ${plural(nodes.size, "node")}`}
      </Stat>
      <Stat label="Revision" value={workload.generation}>
        {rollout?.phase === "ROLLOUT_PHASE_PROGRESSING" ? (
          `${status?.updated} of ${status?.desired} updated`
        ) : (
          <>
            changed <Time ms={workload.updatedAtMs} />
          </>
        )}
      </Stat>
      <Stat label="Restarts" value={replicas?.reduce((sum, replica) => sum + restartsOf(replica), 0) ?? 0}>
        of the current replicas
      </Stat>
      {Number(workload.nextRunAtMs) ? (
        <Stat label="Next run" value={<Time ms={workload.nextRunAtMs} />}>
          {spec?.schedule?.cron}
        </Stat>
      ) : (
        <Stat label="Type" value={typeOf(workload)}>
          {!hasRuns(workload) && enumLabel(spec?.rollout?.strategy, "ROLLOUT_STRATEGY_")}
        </Stat>
      )}
    </div>
  );
}

function WorkloadView({ workload, replicas }: { workload: Workload; replicas: Loadable<Replica[]> }) {
  const { namespace, name } = nameOf(workload);
  const [tab] = useParam("tab");
  const [tone] = workloadStatus(workload);
  const pending = replicas.data?.find(isPending);
  const message = workload.status?.message;
  const terminal = (
    <ReplicaChoice of={replicas} none={<Empty title="No replica is on a node" />}>
      {(replica, choice) => <ReplicaTerminal replica={replica} toolbar={choice} />}
    </ReplicaChoice>
  );
  return (
    <>
      {message && !pending && (tone === "warn" || tone === "danger") && (
        <Notice tone={tone}>
          <Message text={message} />
        </Notice>
      )}
      <RolloutNotice workload={workload} />
      {pending && tab !== "placement" && <WhyPending replica={pending} />}
      <Tabs
        tabs={[
          {
            label: "Replicas",
            count: replicas.data?.length,
            content: (
              <>
                <Stats workload={workload} replicas={replicas.data} />
                <ReplicaTable of={replicas} without="Workload" />
              </>
            ),
          },
          useCan("ReadLogs", namespace) && {
            label: "Logs",
            content: <MergedLogs of={{ namespace, workload: name }} name={name} />,
          },
          useCan("Exec", namespace) && { label: "Terminal", content: terminal },
          hasRuns(workload) && { label: "Runs", content: <Runs workload={workload} /> },
          { label: "Revisions", content: <Revisions workload={workload} /> },
          {
            label: "Placement",
            content: (
              <ReplicaChoice of={replicas} pendingFirst none={<Placement namespace={namespace} workload={name} />}>
                {(replica, choice) => (
                  <>
                    <div className="toolbar">{choice}</div>
                    <Placement namespace={namespace} workload={name} replica={replica} />
                  </>
                )}
              </ReplicaChoice>
            ),
          },
          { label: "Events", content: <WorkloadEvents namespace={namespace} name={name} /> },
          { label: "Details", content: <WorkloadDetails workload={workload} /> },
        ]}
      />
    </>
  );
}

export function WorkloadPage({ namespace, name }: ResourceName) {
  const found = oneOf(useLive("WatchWorkloads", { namespace, name }), "workload", { namespace, name });
  const replicas = useLive("WatchReplicas", { namespace, workload: name, omitScores: true });
  const workload = found.data;
  return (
    <Page
      title={name}
      crumbs={[
        ["Workloads", "/workloads"],
        [namespace, `/workloads?ns=${encodeURIComponent(namespace)}`],
      ]}
      badge={workload && <StatusBadge status={workloadStatus(workload)} />}
      actions={workload && !workload.deleting && <WorkloadActions workload={workload} />}
    >
      <Async of={found}>{(data) => <WorkloadView workload={data} replicas={replicas} />}</Async>
    </Page>
  );
}
