// The ways into an app with their audiences, and the form that gives it a domain.
import { Plus } from "lucide-react";
import { useState } from "react";
import { call, type Schema, useApi, useCan } from "@/api";
import {
  Async,
  Badge,
  Button,
  Card,
  Confirm,
  Empty,
  Message,
  Remedy,
  SelectField,
  TextField,
  type Tone,
  toast,
} from "@/ui";
import { nameOf } from "@/ui/resource";
import { type App, useAppFacts } from "../home/app-facts";
import { AudienceBadge, type Exposure } from "../workloads/audience";
import { serviceOf, useWorkloads } from "./members";
import "./domains.css";

const AUDIENCES: [string, string][] = [
  ["users", "These users"],
  ["devices", "Private devices"],
  ["networks", "These networks"],
  ["anyone", "Anyone"],
];
const TONES: Record<string, Tone> = { ok: "ok", pending: "info", warning: "warn", failed: "danger" };
const CHECKED_MAX = 5; // hosts that are checked without being asked

const words = (text: string) => text.split(/[\s,]+/).filter(Boolean);
const names = (text: string) => text.split(",").flatMap((each) => each.trim() || []);

/** What the form can state of a present audience. */
function initialOf(present: Schema<"Audience"> | undefined) {
  const networks = present?.networks.filter((each) => !each.endsWith("/0")) ?? [];
  const hasLogin = !present || present.loginUsers.length + present.loginGroups.length > 0;
  return {
    kind: hasLogin ? "users" : present.devices ? "devices" : networks.length ? "networks" : "anyone",
    users: present?.loginUsers.join(", ") ?? "",
    groups: present?.loginGroups.join(", ") ?? "",
    networks: networks.join(", "),
  };
}

function DomainDialog({ app, present, onClose }: { app: App; present?: Exposure; onClose(): void }) {
  const services = useWorkloads(app).data?.map(serviceOf) ?? [];
  const [form, setForm] = useState({
    host: present?.host ?? "",
    service: "",
    port: "",
    ...initialOf(present?.audience),
  });
  const field = (key: keyof typeof form) => ({
    value: form[key],
    onChange: (value: string) => setForm({ ...form, [key]: value }),
  });
  const { kind } = form;
  const [guess, setGuess] = useState<{ service: string; port: string }>();
  const isGuessed = guess?.service === form.service && guess.port === form.port;
  const put = (dryRun: boolean, allowWider?: true) =>
    call("PutDomain", {
      dryRun,
      allowWider,
      ...nameOf(app),
      host: form.host,
      service: form.service,
      port: Number(form.port),
      anyone: kind === "anyone",
      // A login that was limited to private devices stays so.
      devices: kind === "devices" || (kind === "users" && present?.audience?.devices),
      networks: kind === "anyone" ? [] : words(form.networks),
      users: kind === "users" ? words(form.users) : [],
      groups: kind === "users" ? names(form.groups) : [],
    });
  // A service or a port that the coordinator has chosen is shown first, and published by the next click.
  const save = async (_?: true, allowWider?: true) => {
    const trial = await put(true, allowWider);
    if (trial.guessed) {
      const chosen = { service: trial.service, port: String(trial.port) };
      setGuess(chosen);
      return setForm({ ...form, ...chosen });
    }
    await put(false, allowWider);
    toast("Domain saved");
    onClose();
  };
  const isComplete =
    kind === "users" ? form.users.trim() || form.groups.trim() : kind !== "networks" || form.networks.trim();
  return (
    <Confirm
      title={present ? `Change ${present.host}` : "Add a domain"}
      action={isGuessed ? "Publish" : present ? "Save" : "Add domain"}
      disabled={!form.host.trim() || !isComplete}
      stayOpen
      onClose={onClose}
      onConfirm={save}
    >
      {!present && <TextField label="Host name" placeholder="photos.example.org" required {...field("host")} />}
      {(!present || present.domain) && (
        <>
          {services.length > 1 && (
            <SelectField
              label="Service"
              options={[["", present ? "Unchanged" : "Suggest one"], ...services]}
              {...field("service")}
            />
          )}
          <TextField
            label="Port"
            type="number"
            min={1}
            max={65535}
            hint={`On which the service listens. Leave it empty ${present ? "to keep it" : "to get a suggestion"}.`}
            {...field("port")}
          />
        </>
      )}
      <SelectField label="Open to" options={AUDIENCES} {...field("kind")} />
      {kind === "users" && (
        <>
          <TextField label="Users" hint="Names from People, separated by commas." {...field("users")} />
          <TextField label="Groups" hint="Optional: groups of your identity provider." {...field("groups")} />
        </>
      )}
      {kind !== "anyone" && (
        <TextField
          label={{ users: "Only from these networks", devices: "And these networks" }[kind] ?? "Networks"}
          placeholder="192.168.1.0/24"
          hint={kind === "networks" ? "Separated by commas." : "Optional."}
          {...field("networks")}
        />
      )}
      {kind === "anyone" && <p className="muted">Everybody on the internet can then open it.</p>}
      {isGuessed && (
        <p role="status">
          {form.host} will lead to service {form.service}, port {form.port}. Nothing is published yet.
        </p>
      )}
    </Confirm>
  );
}

function AcmeOffer({ host }: { host: string }) {
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <Button onClick={() => setOpen(true)}>Turn on HTTPS</Button>
      {isOpen && (
        <Confirm
          title="Use Let's Encrypt?"
          action="Agree to the terms"
          done="Certificates are being ordered"
          onClose={() => setOpen(false)}
          onConfirm={() => call("PutAcme", { agreeToTerms: true })}
        >
          <p>
            Let's Encrypt issues free certificates for {host} and the fabric's other public names, and publishes those
            names. You agree to{" "}
            <a href="https://letsencrypt.org/repository/" target="_blank" rel="noopener noreferrer">
              its terms
            </a>{" "}
            once, for the whole fabric.
          </p>
        </Confirm>
      )}
    </>
  );
}

function Checks({ namespace, host }: { namespace: string; host: string }) {
  return (
    <Async of={useApi("CheckDomain", { namespace, host }, { everyMs: 3000 })}>
      {({ checks, offersAcme }) => (
        <ul className="domain-checks" aria-label={`Checks of ${host}`}>
          {checks.map(({ name, state, message, remedy }) => (
            <li key={name + message}>
              <Badge tone={TONES[state]}>{state === "ok" ? name : `${name}: ${state}`}</Badge>
              <div>
                <Message text={message} />
                <Remedy text={remedy} />
              </div>
            </li>
          ))}
          {offersAcme && (
            <li>
              <AcmeOffer host={host} />
            </li>
          )}
        </ul>
      )}
    </Async>
  );
}

function WayIn({ app, way, url, checked }: { app: App; way: Exposure; url?: string; checked: boolean }) {
  const target = nameOf(app);
  const [dialog, open] = useState<"change" | "remove">();
  const [asked, ask] = useState(false);
  const isHost = useCan("PutDomain", target.namespace) && way.address === way.host;
  const close = () => open(undefined);
  return (
    <li>
      <div className="way-in">
        <strong>
          {url ? (
            <a href={url} target="_blank" rel="noopener noreferrer">
              {way.address}
            </a>
          ) : way.type === "bucket" ? (
            `Bucket ${way.name}: ${way.address}`
          ) : (
            way.address.replace(/^port/, "Port")
          )}
        </strong>
        <AudienceBadge kind={way.audienceKind} text={way.openTo} />
        <span className="way-actions">
          {isHost && !checked && !asked && <Button onClick={() => ask(true)}>Check</Button>}
          {isHost && <Button onClick={() => open("change")}>Change</Button>}
          {isHost && way.domain && <Button onClick={() => open("remove")}>Remove</Button>}
        </span>
      </div>
      {isHost && (checked || asked) && <Checks namespace={target.namespace} host={way.host} />}
      {dialog === "change" && <DomainDialog app={app} present={way} onClose={close} />}
      {dialog === "remove" && (
        <Confirm
          title={`Remove ${way.host}?`}
          action="Remove"
          danger
          onClose={close}
          onConfirm={() => call("DeleteDomain", { ...target, host: way.host })}
        >
          <p>{target.name} no longer answers under this name, and the audience of the name is forgotten.</p>
        </Confirm>
      )}
    </li>
  );
}

export function AppDomains({ app }: { app: App }) {
  const { namespace, name } = nameOf(app);
  const [adding, setAdding] = useState(false);
  const { addresses = [] } = useAppFacts(namespace)(app);
  const add = useCan("PutDomain", namespace) && (
    <Button icon={Plus} onClick={() => setAdding(true)}>
      Add domain
    </Button>
  );
  return (
    <Card title="Domains and ports" actions={add}>
      <Async of={useApi("ListExposures", { namespace, app: name })}>
        {({ exposures }) =>
          exposures.length ? (
            <ul className="ways-in" aria-label="Domains and ports">
              {exposures.map((way, index) => (
                <WayIn
                  key={`${way.name} ${way.address} ${way.target} ${way.openTo}`}
                  app={app}
                  way={way}
                  url={addresses.find(({ text }) => text === way.address)?.url}
                  checked={index < CHECKED_MAX}
                />
              ))}
            </ul>
          ) : (
            <Empty title="Not published">Nothing outside the fabric reaches this app.</Empty>
          )
        }
      </Async>
      {adding && <DomainDialog app={app} onClose={() => setAdding(false)} />}
    </Card>
  );
}
