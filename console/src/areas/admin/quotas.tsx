import { Scale } from "lucide-react";
import { type Schema, useList, useNamespace } from "@/api";
import { type Column, Empty, Page, Table, timeColumn } from "@/ui";

type Quota = Schema<"Quota">;

function amounts({ spec, status }: Quota): string[] {
  return Object.entries(spec?.hard ?? {})
    .map(([resource, limit]) => `${resource}: ${status?.used[resource] ?? "0"} of ${limit}`)
    .sort();
}

const COLUMNS: Column<Quota>[] = [
  { header: "Name", value: ({ metadata }) => metadata?.name },
  { header: "Namespace", value: ({ metadata }) => metadata?.namespace },
  {
    header: "Use",
    wrap: true,
    value: (quota) => amounts(quota).join(", "),
    cell: (quota) => amounts(quota).map((line) => <p key={line}>{line}</p>),
  },
  timeColumn("Updated", ({ updatedAtMs }) => updatedAtMs),
];

export function QuotasPage() {
  const { scope } = useNamespace();
  return (
    <Page title="Quotas" description="What each namespace uses, and the most that it may use.">
      <Table
        label="quotas"
        of={useList("ListQuotas", scope, (page) => page.quotas)}
        columns={COLUMNS}
        rowKey={({ metadata }) => `${metadata?.namespace}/${metadata?.name}`}
        sort="Name"
        empty={
          <Empty icon={Scale} title="No quotas">
            A manifest of kind <code>Quota</code> limits the CPU, memory, storage and runs of a namespace.
          </Empty>
        }
      />
    </Page>
  );
}
