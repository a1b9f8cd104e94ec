import { Ban, Pencil, Plus } from "lucide-react";
import { useState } from "react";
import { call, type Schema, useCan, useList } from "@/api";
import { Badge, Button, CodeBlock, type Column, Confirm, Dialog, Menu, Page, Table, timeColumn } from "@/ui";
import { ROLES_COLUMN, RolesEditor } from "./roles";

type User = Schema<"User">;

function EditRoles({ user, onClose }: { user: User; onClose(): void }) {
  const [bindings, setBindings] = useState(user.bindings);
  return (
    <Confirm
      title={`Roles of ${user.name}`}
      action="Save"
      done={`Saved the roles of ${user.name}`}
      onConfirm={() => call("PutUser", { name: user.name, bindings })}
      onClose={onClose}
    >
      <RolesEditor bindings={bindings} onChange={setBindings} />
    </Confirm>
  );
}

function UserActions({ user }: { user: User }) {
  const [open, setOpen] = useState<"roles" | "revoke">();
  const close = () => setOpen(undefined);
  const items = [
    useCan("PutUser") && { label: "Edit roles", icon: Pencil, onSelect: () => setOpen("roles") },
    useCan("RevokeUser") && { label: "Revoke", icon: Ban, danger: true, onSelect: () => setOpen("revoke") },
  ];
  return (
    <>
      {!user.revoked && <Menu small label={`Actions for ${user.name}`} items={items} />}
      {open === "roles" && <EditRoles user={user} onClose={close} />}
      {open === "revoke" && (
        <Confirm
          title={`Revoke ${user.name}`}
          action="Revoke"
          danger
          done={`Revoked ${user.name}`}
          onConfirm={() => call("RevokeUser", { name: user.name })}
          onClose={close}
        >
          <p>The user's certificates and API tokens stop working immediately.</p>
        </Confirm>
      )}
    </>
  );
}

const status = ({ revoked }: User) => (revoked ? "Revoked" : "Active");

const COLUMNS: Column<User>[] = [
  { header: "Name", value: ({ name }) => name, cell: ({ name }) => <span className="row-link">{name}</span> },
  {
    header: "Status",
    width: 100,
    value: status,
    cell: (user) => <Badge tone={user.revoked ? "neutral" : "ok"}>{status(user)}</Badge>,
  },
  ROLES_COLUMN,
  timeColumn("Created", ({ createdAtMs }) => createdAtMs),
  { header: "", width: 44, cell: (user) => <UserActions user={user} /> },
];

function AddUser() {
  const [open, setOpen] = useState(false);
  return (
    <>
      <Button icon={Plus} onClick={() => setOpen(true)}>
        Add user
      </Button>
      {open && (
        <Dialog title="Add a user" onClose={() => setOpen(false)}>
          <p>
            A user needs a private key, which the console never handles. Create the user in a terminal, and give them
            the file:
          </p>
          <CodeBlock label="command" wrap text="cloudlessctl user put ann --role operator@shop --out ann.yaml" />
          <p className="muted">Users of single sign-on need no entry here: their groups determine their roles.</p>
        </Dialog>
      )}
    </>
  );
}

export function UsersPage() {
  const users = useList("ListUsers", {}, (page) => page.users);
  return (
    <Page
      title="Users"
      description="Users with client certificates, and their roles."
      actions={useCan("PutUser") && <AddUser />}
    >
      <Table label="users" of={users} columns={COLUMNS} rowKey={({ name }) => name} sort="Name" />
    </Page>
  );
}
