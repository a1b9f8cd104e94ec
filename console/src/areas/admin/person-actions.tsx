import { useQuery } from "@tanstack/react-query";
import { Link2, Pencil, ShieldOff, Smartphone, UserCheck, UserMinus } from "lucide-react";
import { useState } from "react";
import { call, type Schema, useCan, useSession } from "@/api";
import { Confirm, ErrorNotice, Loading, Menu, Notice, Prose } from "@/ui";
import { DeviceDialog } from "./access-form";
import { InviteDialog } from "./invite";
import { RolesEditor } from "./roles";

type Person = Schema<"Person">;
type Props = { person: Person; onClose(): void };

function EditRoles({ person, onClose }: Props) {
  const [bindings, setBindings] = useState(person.bindings);
  return (
    <Confirm
      title={`Roles of ${person.name}`}
      action="Save"
      done={`Saved the roles of ${person.name}`}
      onConfirm={() => call("PutUser", { name: person.name, bindings })}
      onClose={onClose}
    >
      <RolesEditor bindings={bindings} onChange={setBindings} optional />
    </Confirm>
  );
}

function Remove({ person: { name, actor }, onClose }: Props) {
  const isSelf = useSession().user.actor === actor;
  // A dry run is audited, so it is asked once, and not with each refresh of the page's data.
  const { data, error } = useQuery({
    queryKey: ["removal", actor],
    queryFn: () => call("RemovePerson", { name: actor, dryRun: true }),
    gcTime: 0,
    staleTime: "static",
    refetchInterval: false,
  });
  return (
    <Confirm
      title={`Remove ${name}`}
      action="Remove"
      danger
      disabled={!data}
      done={`Removed ${name}`}
      onConfirm={() => call("RemovePerson", { name: actor })}
      onClose={onClose}
    >
      <ErrorNotice error={error} />
      {!data && !error && <Loading />}
      {data && (
        <>
          <p>
            {name} loses all access at once.{" "}
            {actor.startsWith("user/")
              ? "You can invite them again, but nothing of this returns."
              : "You can let them back in later."}
          </p>
          {data.ended.length > 0 && (
            <p>
              This ends <Prose text={data.ended.join(", ")} />.
            </p>
          )}
          {data.remaining.map((text) => (
            <Notice key={text}>
              <Prose text={text} />
            </Notice>
          ))}
          {isSelf && <Notice tone="warn">This is you.</Notice>}
        </>
      )}
    </Confirm>
  );
}

export function PersonActions({ person, small }: { person: Person; small?: boolean }) {
  const [open, setOpen] = useState<"roles" | "link" | "factor" | "device" | "remove" | "readmit">();
  const close = () => setOpen(undefined);
  const { name, actor, revoked } = person;
  const isOwn = actor.startsWith("user/");
  const mayInvite = useCan("InvitePerson") && isOwn;
  const items = revoked
    ? [!isOwn && { label: "Let back in", icon: UserCheck, onSelect: () => setOpen("readmit") }]
    : [
        mayInvite && { label: "Edit roles", icon: Pencil, onSelect: () => setOpen("roles") },
        mayInvite && { label: "New login link", icon: Link2, onSelect: () => setOpen("link") },
        mayInvite &&
          person.hasSecondFactor && {
            label: "Reset second factor",
            icon: ShieldOff,
            onSelect: () => setOpen("factor"),
          },
        { label: "Add phone or laptop", icon: Smartphone, onSelect: () => setOpen("device") },
        { label: "Remove", icon: UserMinus, danger: true, onSelect: () => setOpen("remove") },
      ];
  return (
    <>
      <Menu small={small} label={`Actions for ${name}`} items={items} />
      {open === "roles" && <EditRoles person={person} onClose={close} />}
      {open === "link" && <InviteDialog again={name} onClose={close} />}
      {open === "factor" && (
        <Confirm
          title={`Reset the second factor of ${name}`}
          action="Reset"
          danger
          done={`${name} has no second factor`}
          onConfirm={() => call("ResetSecondFactor", { name })}
          onClose={close}
        >
          <p>Their sessions end, and their password alone works until they set up a new one.</p>
        </Confirm>
      )}
      {open === "device" && <DeviceDialog owner={actor} onClose={close} />}
      {open === "remove" && <Remove person={person} onClose={close} />}
      {open === "readmit" && (
        <Confirm
          title={`Let ${name} back in`}
          action="Let back in"
          done={`${name} may log in again`}
          onConfirm={() => call("ReadmitPerson", { name: actor })}
          onClose={close}
        >
          <p>Their groups at the identity provider apply again. Their sessions and devices do not return.</p>
        </Confirm>
      )}
    </>
  );
}
