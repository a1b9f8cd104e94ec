import { Scale } from "lucide-react";
import { type Schema, useList, useNamespace } from "@/api";
import { type Column, timeColumn } from "@/ui";
import { ListPage, NAME } from "@/ui/resource";

type Quota = Schema<"Quota">;

function amounts({ spec, status }: Quota): string[] {
  return Object.entries(spec?.hard ?? {})
    .map(([resource, limit]) => `${resource}: ${status?.used[resource] ?? "0"} of ${limit}`)
    .sort();
}

const COLUMNS: Column<Quota>[] = [
  NAME,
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
  return (
    <ListPage
      title="Quotas"
      description="What each namespace uses, and the most that it may use."
      icon={Scale}
      of={useList("ListQuotas", useNamespace().scope, (page) => page.quotas)}
      columns={COLUMNS}
    >
      A manifest of kind <code>Quota</code> limits the CPU, memory, storage and runs of a namespace.
    </ListPage>
  );
}
