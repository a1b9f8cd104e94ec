// Everything that lets one person in.
import type { Schema } from "@/api";
import { Card, type Column, capitalize, TableCard, timeColumn } from "@/ui";
import { ROLES_COLUMN } from "./roles";
import { Revoke } from "./tokens";

type Token = Schema<"ApiToken">;

const SITES: Column<Schema<"PersonSite">>[] = [
  {
    header: "Site",
    value: ({ host }) => host,
    cell: ({ host, url }) =>
      url ? (
        <a href={url} target="_blank" rel="noreferrer">
          {url.replace(/^\w+:\/\/[^/]+/, host).replace(/\/$/, "")}
        </a>
      ) : (
        host
      ),
  },
  { header: "Namespace", hide: "phone", value: ({ namespace }) => namespace },
];

export function reachText(reaches: string[]): string {
  const word = (each: string) => (each === "*" ? "All namespaces" : each.includes("/") ? `App ${each}` : each);
  return reaches.map(word).join(", ");
}

const DEVICES: Column<Schema<"AccessDevice">>[] = [
  { header: "Name", value: ({ name }) => name },
  { header: "Limited to", wrap: true, value: ({ namespaces, apps }) => reachText([...namespaces, ...apps]) },
  timeColumn("Last handshake", ({ lastHandshakeMs }) => lastHandshakeMs, { width: 150 }),
  timeColumn("Expires", ({ expiresAtMs }) => expiresAtMs),
];

const LIFETIME: Column<Token>[] = [
  timeColumn("Created", ({ createdAtMs }) => createdAtMs),
  timeColumn("Expires", ({ expiresAtMs }) => expiresAtMs),
  { header: "", width: 44, cell: ({ id }) => <Revoke rpc="RevokeApiToken" id={id} /> },
];
const SESSIONS: Column<Token>[] = [
  { header: "Session", wrap: true, value: ({ description }) => capitalize(description) },
  ...LIFETIME,
];
const TOKENS: Column<Token>[] = [
  { header: "Description", value: ({ description, id }) => description || id },
  ROLES_COLUMN,
  ...LIFETIME,
];

const CERTIFICATES: Column<Schema<"PersonCertificate">>[] = [
  { header: "Key", cell: ({ publicKeySha256 }) => <span className="mono">{publicKeySha256.slice(0, 16)}</span> },
  timeColumn("Expires", ({ expiresAtMs }) => expiresAtMs),
];

export function Belongings({ person }: { person: Schema<"Person"> }) {
  const { sites, devices, sessions, tokens, certificates } = person;
  return (
    <>
      {sites.length > 0 ? (
        <TableCard title="Sites" rows={sites} columns={SITES} rowKey={(each) => Object.values(each).join()} />
      ) : (
        <Card title="Sites">
          <p className="muted">No site admits {person.name}.</p>
        </Card>
      )}
      {devices.length > 0 && <TableCard title="Devices" rows={devices} columns={DEVICES} rowKey={({ name }) => name} />}
      {sessions.length > 0 && <TableCard title="Sessions" rows={sessions} columns={SESSIONS} rowKey={({ id }) => id} />}
      {tokens.length > 0 && <TableCard title="API tokens" rows={tokens} columns={TOKENS} rowKey={({ id }) => id} />}
      {certificates.length > 0 && (
        <TableCard
          title="Certificates"
          rows={certificates}
          columns={CERTIFICATES}
          rowKey={({ publicKeySha256 }) => publicKeySha256}
        />
      )}
    </>
  );
}
