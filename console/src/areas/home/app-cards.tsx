import { CircleArrowUp, EyeOff, type LucideIcon, Shield, ShieldAlert, ShieldCheck, Unplug } from "lucide-react";
import { type ReactNode, useState } from "react";
import { Button, Empty, formatCount, Link, plural, SearchInput, type Tone, useParam } from "@/ui";
import { hrefIn, keyOf, nameOf, StatusBadge } from "@/ui/resource";
import { audienceOf } from "../workloads/audience";
import { isAsleep } from "../workloads/status";
import { type Address, type App, appStatus, updateOf, useAppFacts } from "./app-facts";
import { WakeButton } from "./wake";

const CARDS_AT_ONCE = 48;
const FILTER_ABOVE = 9;
const ADDRESSES_MAX = 2;

function Fact({ icon: Icon, tone, children }: { icon: LucideIcon; tone?: Tone; children: ReactNode }) {
  return (
    <div className={`app-fact tone-${tone ?? "neutral"}`}>
      <Icon />
      <span className="truncate">{children}</span>
    </div>
  );
}

function Addresses({ addresses }: { addresses: Address[] }) {
  if (!addresses.length) return <Fact icon={EyeOff}>Not published</Fact>;
  const shown = addresses.toSorted((a, b) => Number(b.audience === "anyone") - Number(a.audience === "anyone"));
  const more = addresses.length - ADDRESSES_MAX;
  return shown.slice(0, ADDRESSES_MAX).map(({ text, url, audience, outage }, index) => (
    <Fact key={text} icon={outage ? Unplug : audienceOf(audience)[0]} tone={outage ? "danger" : undefined}>
      {outage && "Down · "}
      {audience && `${audienceOf(audience)[1]}: `}
      {url ? (
        <a href={url} target="_blank" rel="noopener noreferrer">
          {url.replace(/^\w+:\/\/|\/$/g, "")}
        </a>
      ) : (
        text
      )}
      {index === ADDRESSES_MAX - 1 && more > 0 && ` and ${more} more`}
    </Fact>
  ));
}

function summaryOf({ status }: App, outage: string | undefined): string {
  if (status?.phase === "Sleeping") return " · Asleep until the next request";
  if (!status?.workloads) return "";
  if (outage && status.readyWorkloads === status.workloads) return " · Its site does not answer";
  return ` · ${status.readyWorkloads} of ${plural(status.workloads, "workload")} ready`;
}

function AppCard({ app, facts }: { app: App; facts: ReturnType<ReturnType<typeof useAppFacts>> }) {
  const { namespace, name } = nameOf(app);
  const { addresses, protection } = facts;
  const outage = addresses?.find((each) => each.outage)?.outage;
  const message = app.status?.message || outage;
  const update = updateOf(app);
  const shield = protection?.[0] === "ok" ? ShieldCheck : protection?.[0] === "warn" ? ShieldAlert : Shield;
  return (
    <li className={`card app-card${appStatus(app)[0] === "danger" ? " app-failing" : ""}`} aria-busy={!addresses}>
      <div className="app-heading">
        <h3 className="truncate">
          <Link href={hrefIn("apps")(app)}>{name}</Link>
        </h3>
        <StatusBadge status={appStatus(app)} />
      </div>
      <p className="hint">
        {namespace}
        {summaryOf(app, outage)}
      </p>
      {message && <p className="app-message">{message}</p>}
      <div className="app-facts">
        {addresses && <Addresses addresses={addresses} />}
        {protection && (
          <Fact icon={shield} tone={protection[0]}>
            {protection[1]}
          </Fact>
        )}
        {update && (
          <Fact icon={CircleArrowUp} tone={update[0]}>
            {update[1]}
          </Fact>
        )}
      </div>
      {facts.workloads.some(isAsleep) && (
        <div className="app-wake">
          <WakeButton name={name} workloads={facts.workloads} small />
        </div>
      )}
    </li>
  );
}

export function AppCards({ apps }: { apps: App[] }) {
  const [query, setQuery] = useParam("q");
  const [limit, setLimit] = useState(CARDS_AT_ONCE);
  const factsOf = useAppFacts();
  const words = query.toLowerCase().split(/\s+/);
  const failing = (app: App) => Number(appStatus(app)[0] === "danger");
  const found = apps
    .filter((app) => words.every((word) => `${keyOf(app)} ${app.status?.phase}`.toLowerCase().includes(word)))
    .sort((a, b) => failing(b) - failing(a) || (nameOf(a).name + keyOf(a)).localeCompare(nameOf(b).name + keyOf(b)));
  return (
    <>
      {(apps.length > FILTER_ABOVE || query) && (
        <div className="toolbar">
          <SearchInput label="Filter apps" value={query} onChange={setQuery} />
        </div>
      )}
      {!found.length && <Empty title="No apps match the filter" />}
      <ul className="app-cards" aria-label="Apps">
        {found.slice(0, limit).map((app) => (
          <AppCard key={keyOf(app)} app={app} facts={factsOf(app)} />
        ))}
      </ul>
      {found.length > limit && (
        <Button onClick={() => setLimit(limit + CARDS_AT_ONCE)}>Show more of {formatCount(found.length)}</Button>
      )}
    </>
  );
}
