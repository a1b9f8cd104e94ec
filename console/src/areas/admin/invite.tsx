import { UserPlus } from "lucide-react";
import { useState } from "react";
import { call, type Output, useApi } from "@/api";
import { Button, Checkbox, CodeBlock, Confirm, Dialog, formatTime, Notice, TextField } from "@/ui";
import { type Binding, RolesEditor } from "./roles";

type Invited = Output<"InvitePerson">;

interface Props {
  /** An existing user, whose password the link replaces. */
  again?: string;
  onClose(): void;
}

function InviteForm({ again, onInvited, onClose }: Props & { onInvited(invited: Invited): void }) {
  const [name, setName] = useState(again ?? "");
  const [guest, setGuest] = useState(true);
  const [bindings, setBindings] = useState<Binding[]>([{ role: "ROLE_VIEWER", namespace: "default" }]);
  const [host, setHost] = useState("");
  const unpublished = useApi("ListPeople", {}).data?.consoleUrl === "";
  const invite = async () => {
    if (unpublished && host.trim()) {
      const spec = { console: true, rules: [{ host: host.trim().toLowerCase() }] };
      await call("PutIngress", {
        name: "console",
        metadata: { namespace: "default", name: "console" },
        spec,
        expectedRevision: "0",
      });
    }
    const roles = guest || again ? [] : bindings;
    onInvited(await call("InvitePerson", { name: name.trim().toLowerCase(), bindings: roles, reset: Boolean(again) }));
  };
  return (
    <Confirm
      title={again ? `New link for ${again}` : "Invite a person"}
      action="Create link"
      stayOpen
      onConfirm={invite}
      onClose={onClose}
    >
      {again ? (
        <p>Whoever opens the link chooses a new password for {again}. Until then, the present one works.</p>
      ) : (
        <>
          <TextField label="Name" placeholder="ann" required value={name} onChange={setName} />
          <Checkbox label="A guest, who uses only sites or a device" checked={guest} onChange={setGuest} />
          {!guest && <RolesEditor bindings={bindings} onChange={setBindings} />}
        </>
      )}
      {unpublished && (
        <TextField
          label="Publish the console at"
          placeholder="console.example.org"
          hint="Browsers log in at the console, which has no address yet. Anyone can then reach its login page. Empty: the link works only in a terminal."
          value={host}
          onChange={setHost}
        />
      )}
    </Confirm>
  );
}

export function InviteDialog(props: Props) {
  const [invited, setInvited] = useState<Invited>();
  if (!invited) return <InviteForm {...props} onInvited={setInvited} />;
  const hosts = [...new Set(invited.person?.sites.map(({ host }) => host))];
  return (
    <Dialog
      title={`Link for ${invited.person?.name}`}
      onClose={props.onClose}
      footer={<Button onClick={props.onClose}>Done</Button>}
    >
      <CodeBlock label="link" text={invited.link} wrap />
      <p>
        It works once, {invited.link.startsWith("https:") ? "in a browser or " : "only "}with{" "}
        <code>cloudlessctl login</code>, until {formatTime(invited.expiresAtMs)}.
      </p>
      {!props.again && hosts.length > 0 && (
        <Notice tone="warn">
          These domains already name {invited.person?.name}, and admit whoever uses the link: {hosts.join(", ")}.
        </Notice>
      )}
      {invited.person?.hasSecondFactor && <p>It also needs a code of their second factor, unless you reset that.</p>}
      <Notice tone="warn">Copy it now, and send it privately. It is not shown again.</Notice>
    </Dialog>
  );
}

export function Invite() {
  const [open, setOpen] = useState(false);
  return (
    <>
      <Button variant="primary" icon={UserPlus} onClick={() => setOpen(true)}>
        Invite
      </Button>
      {open && <InviteDialog onClose={() => setOpen(false)} />}
    </>
  );
}
