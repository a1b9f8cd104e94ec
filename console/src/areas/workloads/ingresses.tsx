import { ExternalLink, Globe } from "lucide-react";
import { type Schema, useLive, useNamespace } from "@/api";
import {
  Async,
  Card,
  type Column,
  formatBytes,
  KeyValue,
  Link,
  Message,
  NONE,
  Notice,
  Page,
  path,
  Remedy,
  TableCard,
  Time,
} from "@/ui";
import {
  CREATED,
  hrefIn,
  ListPage,
  metadataRows,
  NAMESPACE,
  nameOf,
  oneOf,
  type ResourceName,
  routeName,
  type Status,
  StatusBadge,
  statusColumn,
} from "@/ui/resource";
import { AudienceBadge } from "./audience";

type Ingress = Schema<"Ingress">;
type Certificate = NonNullable<Ingress["status"]>["certificates"][number];

interface Route {
  namespace: string;
  /** Host and path. */
  text: string;
  /** Absent for a wildcard host, and while no node serves a route without a host. */
  url: string | undefined;
  service: string;
  bucket: string;
  port: string;
  /** The widest one of its ingress. */
  audience: string | undefined;
}

/** The scheme is ours, and the host is checked, so no manifest can make a link run a script. */
function urlOf({ status }: Ingress, host: string, pathname: string): string | undefined {
  const wildcard = host.replace(/^[^.]+/, "*");
  const secure = status?.certificates.some((each) => [host, wildcard].includes(each.host) && each.state === "Ready");
  const address = (secure ? status?.httpsAddresses : status?.addresses)?.[0];
  const port = address?.match(/:\d+$/)?.[0] ?? "";
  const authority = host ? host + port : address;
  const origin = `${secure ? "https" : "http"}://${authority}`;
  if (!authority || !/^[\w.:[\]-]+$/.test(authority) || !URL.canParse(origin)) return undefined;
  const url = new URL(origin);
  url.pathname = pathname;
  return url.href;
}

/** A proxy's settings can add restrictions to the ingress's own. */
function servedSpec({ spec, status }: Ingress): Ingress["spec"] {
  return status?.effective ?? spec;
}

export function routesOf(ingress: Ingress): Route[] {
  const { namespace } = nameOf(ingress);
  const { rules = [], defaultBackend } = servedSpec(ingress) ?? {};
  const fallback = defaultBackend?.service ? [{ ...defaultBackend, bucket: undefined, host: "", path: "/" }] : [];
  return [...rules, ...fallback].map(({ host, path: pathname, service, port, bucket }) => ({
    namespace,
    text: (host || "*") + (pathname === "/" ? "" : pathname),
    url: urlOf(ingress, host, pathname),
    service,
    bucket: bucket?.name ?? "",
    port,
    audience: ingress.status?.audience,
  }));
}

function RouteLink({ route: { url, text } }: { route: Route }) {
  if (!url) return <span>{text}</span>;
  return (
    <a href={url} target="_blank" rel="noopener noreferrer">
      {url.replace(/\/$/, "")} <ExternalLink />
    </a>
  );
}

function RouteLinks({ routes }: { routes: Route[] }) {
  const distinct = new Map(routes.map((route) => [route.text, route]));
  if (!distinct.size) return <span className="muted">{NONE}</span>;
  return (
    <span className="route-links">
      {[...distinct].map(([text, route]) => (
        <RouteLink key={text} route={route} />
      ))}
    </span>
  );
}

/** The URLs under which ingresses publish any of these services. */
export function IngressLinks({ namespace, services }: { namespace: string; services: string[] }) {
  const routes = useLive("WatchIngresses", { namespace }).data?.flatMap(routesOf) ?? [];
  return <RouteLinks routes={routes.filter((route) => services.includes(route.service))} />;
}

function ingressStatus({ status }: Ingress): Status {
  if (status?.ready) return ["ok", "Ready"];
  const reason = status?.problems.find((problem) => !problem.warning)?.reason ?? "Pending";
  return ["warn", reason.replace(/\B[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`)];
}

const COLUMNS: Column<Ingress>[] = [
  { header: "Name", value: routeName },
  NAMESPACE,
  { ...statusColumn(ingressStatus, 170), hide: "phone" },
  {
    header: "URLs",
    value: (ingress) =>
      routesOf(ingress)
        .map((route) => route.text)
        .join(" "),
    cell: (ingress) => <RouteLinks routes={routesOf(ingress).slice(0, 5)} />,
    wrap: true,
  },
  {
    header: "Open to",
    value: ({ status }) => status?.openTo ?? "",
    cell: ({ status }) => <AudienceBadge kind={status?.audience} />,
    width: 150,
  },
  { ...CREATED, hide: "phone" },
];

export function IngressesPage() {
  return (
    <ListPage
      title="Ingresses"
      description="Routes from outside the fabric to services."
      icon={Globe}
      of={useLive("WatchIngresses", useNamespace().scope)}
      columns={COLUMNS}
      href={hrefIn("ingresses")}
    >
      An ingress publishes services under a host name, with HTTPS.
    </ListPage>
  );
}

const ROUTES: Column<Route>[] = [
  { header: "URL", cell: (route) => <RouteLink route={route} />, wrap: true },
  {
    header: "Service",
    cell: ({ namespace, service, port, bucket }) =>
      bucket ? (
        `bucket ${bucket}`
      ) : (
        <Link href={path`/services/${namespace}/${service}`}>{port ? `${service}:${port}` : service}</Link>
      ),
    width: 150,
  },
];

const CERTIFICATES: Column<Certificate>[] = [
  { header: "Host", value: (certificate) => certificate.host || "*" },
  statusColumn(({ state }) => [state === "Ready" ? "ok" : state === "Pending" ? "info" : "danger", state], 110),
  { header: "Issuer", value: (certificate) => certificate.issuer, width: 80, hide: "phone" },
  { header: "Expires", cell: (certificate) => <Time ms={certificate.expiresAtMs} />, width: 90, align: "right" },
];

function IngressView({ ingress }: { ingress: Ingress }) {
  const { status } = ingress;
  const spec = servedSpec(ingress);
  const routes = routesOf(ingress);
  return (
    <>
      {status?.problems.map(({ reason, host, message, remedy, warning }) => (
        <Notice key={reason + host + message} tone={warning ? "info" : "warn"}>
          <Message text={message} />
          <Remedy text={remedy} />
        </Notice>
      ))}
      <div className="columns">
        <div className="stack">
          <TableCard title="Routes" rows={routes} columns={ROUTES} rowKey={(route) => String(routes.indexOf(route))} />
          {!!status?.certificates.length && (
            <TableCard
              title="Certificates"
              rows={status.certificates}
              columns={CERTIFICATES}
              rowKey={(certificate) => certificate.host}
            />
          )}
        </div>
        <Card title="Ingress">
          <KeyValue
            items={[
              ["Audience", <AudienceBadge key="audience" kind={status?.audience} text={status?.openTo} />],
              ["Served by", status?.nodes.flatMap(({ node, serving }) => (serving ? node : [])).join(", ")],
              ["HTTP", status?.addresses.join(", ")],
              ["HTTPS", status?.httpsAddresses.join(", ")],
              spec?.basicAuth?.secret && ["Basic auth", `Users of secret ${spec.basicAuth.secret}`],
              spec?.forwardAuth?.url && ["Forward auth", spec.forwardAuth.url],
              !!spec?.login?.users?.length && ["Login for users", spec.login.users.join(", ")],
              !!spec?.login?.groups?.length && ["Login for groups", spec.login.groups.join(", ")],
              !!spec?.allowFrom.length && ["Allowed networks", spec.allowFrom.join(", ")],
              !!spec?.devicesFrom.length && ["Private devices in", spec.devicesFrom.join(", ")],
              !!spec?.denyFrom.length && ["Denied networks", spec.denyFrom.join(", ")],
              Number(spec?.maxBodySizeBytes) > 0 && ["Largest body", formatBytes(spec?.maxBodySizeBytes)],
              ["Name", nameOf(ingress).name],
              ...metadataRows(ingress),
            ]}
          />
        </Card>
      </div>
    </>
  );
}

export function IngressPage(wanted: ResourceName) {
  const found = oneOf(useLive("WatchIngresses", { namespace: wanted.namespace }), "ingress", wanted);
  return (
    <Page
      title={(found.data && routesOf(found.data)[0]?.text) || wanted.name}
      crumbs={[["Ingresses", "/ingresses"]]}
      badge={found.data && <StatusBadge status={ingressStatus(found.data)} />}
    >
      <Async of={found}>{(ingress) => <IngressView ingress={ingress} />}</Async>
    </Page>
  );
}
