import { type Schema, useApi, useCan } from "@/api";
import {
  Async,
  Badge,
  Card,
  type Column,
  KeyValue,
  Link,
  NotFound,
  Page,
  path,
  plural,
  Table,
  Tags,
  Time,
  type Tone,
  useParam,
} from "@/ui";
import { Belongings } from "./belongings";
import { Invite } from "./invite";
import { PersonActions } from "./person-actions";
import { Requirement } from "./requirement";
import { ROLES_COLUMN } from "./roles";

type Person = Schema<"Person">;

const STATUSES: Record<string, [string, Tone]> = {
  active: ["Active", "ok"],
  invited: ["Invited", "info"],
  expired: ["Link expired", "warn"],
  revoked: ["Removed", "neutral"],
};

function Status({ status }: Person) {
  const [text, tone] = STATUSES[status] ?? [status, "neutral"];
  return <Badge tone={tone}>{text}</Badge>;
}

function credentials({ sessions, tokens, certificates, devices }: Person): string {
  const lists = { session: sessions, token: tokens, certificate: certificates, device: devices };
  return Object.entries(lists)
    .filter(([, each]) => each.length > 0)
    .map(([noun, each]) => plural(each.length, noun))
    .join(", ");
}

const hosts = ({ sites }: Person) => [...new Set(sites.map(({ host }) => host))];
const isGuest = ({ bindings, actor, revoked }: Person) => !bindings.length && !revoked && actor.startsWith("user/");
const roles = (person: Person) =>
  isGuest(person) ? <span className="muted">Guest</span> : ROLES_COLUMN.cell?.(person);

const COLUMNS: Column<Person>[] = [
  {
    header: "Name",
    value: ({ name }) => name,
    cell: ({ name }) => (
      <Link className="row-link" href={path`/users?person=${name}`}>
        {name}
      </Link>
    ),
  },
  { header: "Status", width: 116, value: ({ status }) => status, cell: Status },
  { ...ROLES_COLUMN, cell: roles },
  { header: "Credentials", hide: "phone", wrap: true, value: credentials },
  {
    header: "Sites",
    hide: "tablet",
    wrap: true,
    value: (person) => hosts(person).join(" "),
    cell: (person) => <Tags texts={hosts(person)} />,
  },
  { header: "", width: 44, cell: (person) => <PersonActions small person={person} /> },
];

function loginsOf({ actor, hasPassword, hasSecondFactor, certificates, invitedBy }: Person): string {
  if (!actor.startsWith("user/")) return "Identity provider";
  const password = hasSecondFactor ? "Password and second factor" : "Password";
  return (
    [hasPassword && password, (certificates.length > 0 || !invitedBy) && "Certificate"].filter(Boolean).join(", ") ||
    "Nothing"
  );
}

function PersonPage({ person }: { person: Person }) {
  return (
    <Page
      title={person.name}
      crumbs={[["People", "/users"]]}
      badge={<Status {...person} />}
      actions={<PersonActions person={person} />}
    >
      <Card>
        <KeyValue
          items={[
            ["Roles", roles(person)],
            ["Logs in with", loginsOf(person)],
            person.invitedBy && ["Invited by", person.invitedBy.replace(/^user\//, "")],
            Number(person.invitationExpiresAtMs) > 0 && [
              "Open link expires",
              <Time key="link" ms={person.invitationExpiresAtMs} />,
            ],
          ]}
        />
      </Card>
      <Belongings person={person} />
    </Page>
  );
}

/** A name may contain slashes, so it is a parameter and not a segment. */
export function PeoplePage() {
  const listed = useApi("ListPeople", {});
  const [chosen] = useParam("person");
  const mayInvite = useCan("InvitePerson");
  if (chosen) {
    return (
      <Async of={listed}>
        {({ people }) => {
          const person = people.find(({ name }) => name === chosen);
          return person ? <PersonPage person={person} /> : <NotFound />;
        }}
      </Async>
    );
  }
  return (
    <Page
      title="People"
      description="Everyone who can log in to the console or to a site, or has a device."
      actions={
        mayInvite && (
          <>
            {listed.data && <Requirement required={listed.data.secondFactorRequired} />}
            <Invite />
          </>
        )
      }
    >
      <Table
        label="people"
        of={{ ...listed, data: listed.data?.people }}
        columns={COLUMNS}
        rowKey={({ name }) => name}
        sort="Name"
      />
    </Page>
  );
}
