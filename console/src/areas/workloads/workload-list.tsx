import { Boxes, Plus } from "lucide-react";
import { Can, useCan, useLive, useNamespace } from "@/api";
import { type Column, LinkButton, Meter, NONE } from "@/ui";
import { CREATED, hrefIn, ListPage, NAME, NAMESPACE, statusColumn } from "@/ui/resource";
import { isAsleep, readiness, sourcesOf, typeOf, type Workload, workloadStatus } from "./status";

function Readiness({ workload }: { workload: Workload }) {
  const [have, want] = readiness(workload) ?? [];
  if (isAsleep(workload)) return <span className="muted">{NONE}</span>;
  if (have === undefined) return <span className="muted">Not run yet</span>;
  return (
    <Meter label="Ready replicas" value={have} max={want} text={`${have}/${want}`} tone={workloadStatus(workload)[0]} />
  );
}

export const READY: Column<Workload> = {
  header: "Ready",
  value: (workload) => readiness(workload)?.[0],
  cell: (workload) => <Readiness workload={workload} />,
  width: 110,
};

const COLUMNS: Column<Workload>[] = [
  NAME,
  NAMESPACE,
  { header: "Type", value: typeOf, width: 90, hide: "tablet" },
  { header: "Image", value: (workload) => sourcesOf(workload.spec), hide: "tablet" },
  statusColumn(workloadStatus, 126),
  READY,
  CREATED,
];

export function WorkloadsPage() {
  const workloads = useLive("WatchWorkloads", useNamespace().scope);
  const hint = useCan("ApplyWorkloads") && "Deploy a manifest, a Compose file or Kubernetes YAML to start one.";
  return (
    <ListPage
      title="Workloads"
      description="The services and jobs that the fabric runs."
      actions={
        <Can rpc="ApplyWorkloads">
          <LinkButton href="/deploy" variant="primary" icon={Plus}>
            Deploy
          </LinkButton>
        </Can>
      }
      icon={Boxes}
      of={workloads}
      columns={COLUMNS}
      href={hrefIn("workloads")}
    >
      {hint}
    </ListPage>
  );
}
