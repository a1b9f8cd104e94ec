// The coordinator decides all that this page shows, as for `cloudlessctl backup status`.
import { ShieldCheck } from "lucide-react";
import { type Schema, useApi } from "@/api";
import {
  Async,
  Badge,
  type Column,
  capitalize,
  Empty,
  formatBytes,
  Link,
  NONE,
  Notice,
  Page,
  Prose,
  Table,
  Tabs,
  Time,
  type Tone,
} from "@/ui";
import { pageOf } from "@/ui/resource";

type Data = Schema<"ProtectedData">;
type Machine = Schema<"MachineLoss">;
type Named = Pick<Data, "kind" | "namespace" | "name">;

const PROTECTION: Record<string, [Tone, string]> = {
  Unprotected: ["danger", "Unprotected"],
  InFabric: ["info", "In the fabric"],
  External: ["ok", "External copy"],
};

function titleOf({ kind, namespace, name }: Named): string {
  return capitalize(name ? `${kind} ${namespace}/${name}` : kind);
}

function Title({ of }: { of: Named }) {
  const href = of.name && pageOf(of.kind, of.namespace, of.name);
  return href ? <Link href={href}>{titleOf(of)}</Link> : titleOf(of);
}

function Copies({ data: { copies, warning, nextStep } }: { data: Data }) {
  return (
    <>
      {copies.map(({ kind, place, currentAtMs, unreachableSinceMs }) => (
        <div key={`${kind} ${place} ${currentAtMs}`}>
          {capitalize(kind)}: {place}, <Time ms={currentAtMs} />
          {Number(unreachableSinceMs) > 0 && <strong> (unreachable)</strong>}
        </div>
      ))}
      {warning && <div>{capitalize(warning)}</div>}
      {nextStep && (
        <div className="muted">
          <Prose text={`To protect it, ${nextStep}`} />
        </div>
      )}
      {!copies.length && !warning && !nextStep && NONE}
    </>
  );
}

function Checked({ data: { checkedAtMs, checkedPercent } }: { data: Data }) {
  const isPartial = Number(checkedAtMs) > 0 && checkedPercent < 100;
  return (
    <>
      <Time ms={checkedAtMs} /> {isPartial && (checkedPercent ? `(${checkedPercent} %)` : "(sample)")}
    </>
  );
}

const DATA: Column<Data>[] = [
  { header: "Data", value: titleOf, cell: (data) => <Title of={data} />, width: 220, wrap: true },
  {
    header: "Protection",
    value: (data) => data.protection,
    cell({ protection }) {
      const [tone, label] = PROTECTION[protection] ?? ["neutral", protection];
      return <Badge tone={tone}>{label}</Badge>;
    },
    width: 140,
  },
  { header: "On", value: (data) => data.location, width: 120, hide: "tablet" },
  {
    header: "Size",
    value: (data) => Number(data.sizeBytes),
    cell: (data) => (data.name ? formatBytes(data.sizeBytes) : NONE),
    width: 90,
    hide: "tablet",
  },
  { header: "Schedule", value: (data) => data.schedule || NONE, width: 100, hide: "tablet" },
  { header: "Checked", cell: (data) => <Checked data={data} />, width: 140, hide: "tablet" },
  { header: "Copies", cell: (data) => <Copies data={data} />, wrap: true, hide: "phone" },
];

function Losses({ machine: { losses, omittedLosses } }: { machine: Machine }) {
  if (!losses.length) return <span className="muted">No data</span>;
  return (
    <>
      {losses.map((loss) => (
        <div key={titleOf(loss)}>
          <Title of={loss} />: {Number(loss.sinceMs) ? loss.description : <strong>{loss.description}</strong>}
        </div>
      ))}
      {omittedLosses > 0 && <div className="muted">and {omittedLosses} more</div>}
    </>
  );
}

const MACHINES: Column<Machine>[] = [
  { header: "Loss of", value: (machine) => machine.name, width: 200, wrap: true },
  { header: "Costs", cell: (machine) => <Losses machine={machine} />, wrap: true },
];

function Report({ status }: { status: Schema<"GetBackupStatusResponse"> }) {
  const { data, machines, allMachines } = status;
  const unprotected = data.filter(({ protection }) => protection === "Unprotected").length;
  const omitted = status.omittedData + status.omittedMachines;
  const empty = <Empty icon={ShieldCheck} title="Your namespaces have no volumes or buckets" />;
  return (
    <>
      {unprotected > 0 && (
        <Notice tone="warn" title={`${unprotected} of ${data.length} would not survive the loss of one machine`} />
      )}
      {omitted > 0 && <Notice tone="info" title={`The ${omitted} rows with the lowest risk are left out`} />}
      <Tabs
        tabs={[
          {
            label: "Copies",
            content: <Table label="data" of={{ data }} columns={DATA} rowKey={titleOf} empty={empty} />,
          },
          allMachines && {
            label: "Machines",
            content: (
              <Table
                label="machines"
                of={{ data: [...machines, allMachines] }}
                columns={MACHINES}
                rowKey={(machine) => machine.name}
                param="machines"
              />
            ),
          },
        ]}
      />
    </>
  );
}

export function BackupsPage() {
  const report = useApi("GetBackupStatus", { allNamespaces: true }, { everyMs: 15_000 });
  return (
    <Page title="Backups" description="The copies of all data, and what the loss of each machine would cost.">
      <Async of={report}>{(status) => <Report status={status} />}</Async>
    </Page>
  );
}
