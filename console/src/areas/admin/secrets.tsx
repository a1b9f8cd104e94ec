import { Lock } from "lucide-react";
import { type Schema, useList, useNamespace } from "@/api";
import { type Column, Empty, Page, Table, timeColumn } from "@/ui";

const COLUMNS: Column<Schema<"Secret">>[] = [
  {
    header: "Name",
    value: ({ metadata }) => metadata?.name,
    cell: ({ metadata }) => <span className="row-link">{metadata?.name}</span>,
  },
  { header: "Namespace", value: ({ metadata }) => metadata?.namespace },
  { header: "Keys", wrap: true, value: ({ entries }) => entries.map(({ key }) => key).join(", ") },
  { header: "Audiences", hide: "tablet", value: ({ audiences }) => audiences.join(", ") || "Its namespace" },
  { header: "Version", width: 80, align: "right", hide: "phone", value: ({ version }) => Number(version) },
  timeColumn("Updated", ({ updatedAtMs }) => updatedAtMs),
  timeColumn("Expires", ({ expiresAtMs }) => expiresAtMs),
];

export function SecretsPage() {
  const { scope } = useNamespace();
  return (
    <Page title="Secrets" description="Names and keys only. The console never reads a secret's value.">
      <Table
        label="secrets"
        of={useList("ListSecrets", scope, (page) => page.secrets)}
        columns={COLUMNS}
        rowKey={({ metadata }) => `${metadata?.namespace}/${metadata?.name}`}
        sort="Name"
        empty={
          <Empty icon={Lock} title="No secrets">
            Create one with <code>cloudlessctl secret create</code>.
          </Empty>
        }
      />
    </Page>
  );
}
