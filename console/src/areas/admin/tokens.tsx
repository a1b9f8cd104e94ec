import { Ban, KeyRound, Plus } from "lucide-react";
import { useState } from "react";
import { call, type Schema, useCan, useList, useOnlyTasks, useSession } from "@/api";
import {
  Badge,
  Button,
  CodeBlock,
  type Column,
  Confirm,
  Dialog,
  Empty,
  Menu,
  Notice,
  Page,
  SelectField,
  Table,
  Tabs,
  TextField,
  timeColumn,
  useParam,
} from "@/ui";
import { AddDevice } from "../fabric/add-device";
import { type Binding, ROLES_COLUMN, RolesEditor } from "./roles";

type ApiToken = Schema<"ApiToken">;
type JoinToken = Schema<"JoinToken">;

const DAY_MS = 86_400_000;

export function Revoke({ rpc, id }: { rpc: "RevokeApiToken" | "RevokeToken"; id: string }) {
  const [open, setOpen] = useState(false);
  const own = useSession().user.tokenId === id;
  const item = useCan(rpc) && { label: "Revoke", icon: Ban, danger: true, onSelect: () => setOpen(true) };
  return (
    <>
      <Menu small label={`Actions for token ${id}`} items={[item]} />
      {open && (
        <Confirm
          title={`Revoke token ${id}`}
          action="Revoke"
          danger
          done="Revoked the token"
          onConfirm={() => call(rpc, { id })}
          onClose={() => setOpen(false)}
        >
          <p>
            {rpc === "RevokeToken"
              ? "No further device can join with it. Nodes that have joined stay."
              : "Programs that use it lose access immediately."}
          </p>
          {own && <Notice tone="warn">You are logged in with this token, and will be logged out.</Notice>}
        </Confirm>
      )}
    </>
  );
}

function TokenForm({ onCreated, onClose }: { onCreated(secret: string): void; onClose(): void }) {
  const namespace = useSession().user.bindings[0]?.namespace ?? "*";
  const [description, setDescription] = useState("");
  const role = useOnlyTasks() ? "ROLE_TASKS" : "ROLE_VIEWER";
  const [bindings, setBindings] = useState<Binding[]>([{ role, namespace }]);
  const [days, setDays] = useState("30");
  const create = async () => {
    onCreated((await call("CreateApiToken", { description, bindings, ttlMs: `${Number(days) * DAY_MS}` })).bearerToken);
  };
  return (
    <Confirm title="Create an API token" action="Create" stayOpen onConfirm={create} onClose={onClose}>
      <TextField label="Description" placeholder="CI deployments" value={description} onChange={setDescription} />
      <RolesEditor bindings={bindings} onChange={setBindings} />
      <SelectField
        label="Valid for"
        value={days}
        onChange={setDays}
        options={[
          ["1", "1 day"],
          ["7", "7 days"],
          ["30", "30 days"],
          ["90", "90 days"],
        ]}
      />
    </Confirm>
  );
}

function CreateToken() {
  const [step, setStep] = useState<"closed" | "form" | { secret: string }>("closed");
  const close = () => setStep("closed");
  if (!useCan("CreateApiToken")) return null;
  return (
    <>
      <Button variant="primary" icon={Plus} onClick={() => setStep("form")}>
        Create token
      </Button>
      {step === "form" && <TokenForm onCreated={(secret) => setStep({ secret })} onClose={close} />}
      {typeof step === "object" && (
        <Dialog title="Your API token" onClose={close} footer={<Button onClick={close}>Done</Button>}>
          <CodeBlock label="token" text={step.secret} wrap />
          <Notice tone="warn">Copy it now. It is not shown again.</Notice>
        </Dialog>
      )}
    </>
  );
}

const ID_COLUMN: Column<{ id: string }> = {
  header: "ID",
  width: 160,
  hide: "tablet",
  value: ({ id }) => id,
  cell: ({ id }) => <span className="mono">{id}</span>,
};

const API_COLUMNS: Column<ApiToken>[] = [
  { header: "Description", value: ({ description }) => description },
  ID_COLUMN,
  { header: "Owner", hide: "phone", value: ({ owner }) => owner },
  ROLES_COLUMN,
  timeColumn("Created", ({ createdAtMs }) => createdAtMs),
  timeColumn("Expires", ({ expiresAtMs }) => expiresAtMs),
  { header: "", width: 44, cell: ({ id }) => <Revoke rpc="RevokeApiToken" id={id} /> },
];

function joinStatus({ revoked, uses, maxUses, expiresAtMs }: JoinToken): string {
  if (revoked) return "Revoked";
  if (uses >= maxUses) return "Used";
  return Number(expiresAtMs) < Date.now() ? "Expired" : "Active";
}

const JOIN_COLUMNS: Column<JoinToken>[] = [
  {
    header: "Admits",
    value: ({ coordinatorId, nodePattern }) =>
      coordinatorId ? `Coordinator ${coordinatorId}` : nodePattern === "*" ? "Any node" : nodePattern,
  },
  ID_COLUMN,
  {
    header: "Status",
    width: 100,
    value: joinStatus,
    cell: (token) => <Badge tone={joinStatus(token) === "Active" ? "ok" : "neutral"}>{joinStatus(token)}</Badge>,
  },
  { header: "Uses", width: 80, value: ({ uses }) => uses, cell: ({ uses, maxUses }) => `${uses} of ${maxUses}` },
  { header: "Created by", hide: "tablet", value: ({ createdBy }) => createdBy },
  timeColumn("Created", ({ createdAtMs }) => createdAtMs),
  timeColumn("Expires", ({ expiresAtMs }) => expiresAtMs),
  {
    header: "",
    width: 44,
    cell: (token) => joinStatus(token) === "Active" && <Revoke rpc="RevokeToken" id={token.id} />,
  },
];

function ApiTokens() {
  return (
    <Table
      label="API tokens"
      of={useList("ListApiTokens", {}, (page) => page.tokens)}
      columns={API_COLUMNS}
      rowKey={({ id }) => id}
      sort="-Created"
      empty={
        <Empty icon={KeyRound} title="No API tokens">
          A token lets a program, or a browser, use the API with some of your roles.
        </Empty>
      }
    />
  );
}

function JoinTokens() {
  return (
    <Table
      label="join tokens"
      of={useList("ListTokens", {}, (page) => page.tokens)}
      columns={JOIN_COLUMNS}
      rowKey={({ id }) => id}
      sort="-Created"
      param="join-"
      empty={<Empty icon={KeyRound} title="No join tokens" />}
    />
  );
}

export function TokensPage() {
  const [tab] = useParam("tab");
  return (
    <Page
      title="Tokens"
      description="Credentials for programs, and for devices that join. Creating an API token needs a password login or a certificate."
      actions={tab === "join" ? <AddDevice /> : <CreateToken />}
    >
      <Tabs
        tabs={[
          { id: "api", label: "API tokens", content: <ApiTokens /> },
          useCan("ListTokens") && { id: "join", label: "Join tokens", content: <JoinTokens /> },
        ]}
      />
    </Page>
  );
}
