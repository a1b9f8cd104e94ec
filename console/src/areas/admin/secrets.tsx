import { Lock } from "lucide-react";
import { type Schema, useList, useNamespace } from "@/api";
import { type Column, timeColumn } from "@/ui";
import { ListPage, NAME } from "@/ui/resource";

const COLUMNS: Column<Schema<"Secret">>[] = [
  { ...NAME, cell: ({ metadata }) => <span className="row-link">{metadata?.name}</span> },
  { header: "Namespace", value: ({ metadata }) => metadata?.namespace },
  { header: "Keys", wrap: true, value: ({ entries }) => entries.map(({ key }) => key).join(", ") },
  { header: "Audiences", hide: "tablet", value: ({ audiences }) => audiences.join(", ") || "Its namespace" },
  { header: "Version", width: 80, align: "right", hide: "phone", value: ({ version }) => Number(version) },
  timeColumn("Updated", ({ updatedAtMs }) => updatedAtMs),
  timeColumn("Expires", ({ expiresAtMs }) => expiresAtMs),
];

export function SecretsPage() {
  return (
    <ListPage
      title="Secrets"
      description="Names and keys only. The console never reads a secret's value."
      icon={Lock}
      of={useList("ListSecrets", useNamespace().scope, (page) => page.secrets)}
      columns={COLUMNS}
    >
      Create one with <code>cloudlessctl secret create</code>.
    </ListPage>
  );
}
