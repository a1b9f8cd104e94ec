// An app's state, addresses, pending update and protection, from the lists that all apps of a page share.
import { type Schema, useApi, useCan, useLive, useNamespace } from "@/api";
import type { Tone } from "@/ui";
import { nameOf, type Status } from "@/ui/resource";
import type { Exposure } from "../workloads/audience";
import { routesOf } from "../workloads/ingresses";
import type { Workload } from "../workloads/status";

export type App = Schema<"App">;
type Service = Schema<"Service">;

export const APP_LABEL = "cloudless.dev/app";

const TONES: Record<string, Tone> = { Running: "ok", Progressing: "info", Updating: "info", Degraded: "danger" };

export function appStatus({ status }: App): Status {
  const phase = status?.phase || "Unknown";
  return [TONES[phase] ?? "neutral", phase];
}

/** Undefined: none is pending or has failed. */
export function updateOf({ update, status, history, pulledImages }: App): Status | undefined {
  if (status?.phase === "Updating") return ["info", "Update in progress"];
  const current = history.at(-1);
  const last = update?.updates.at(-1);
  if (last?.phase === "APP_UPDATE_PHASE_FAILED" && status?.phase === "Degraded") return ["danger", "Update failed"];
  const newer = update?.available.filter(({ reference, before }) => current?.images[reference] === before) ?? [];
  if (newer.some(({ after }) => update?.failedDigests.includes(after))) return ["warn", "Update rolled back"];
  const pulled = Object.entries(pulledImages).some(([reference, digest]) => current?.images[reference] !== digest);
  return newer.length || pulled ? ["info", "Update available"] : undefined;
}

export interface Address {
  text: string;
  /** Absent where a browser cannot open it. */
  url?: string;
  audience?: string;
  /** Why its requests fail. */
  outage?: string;
}

// A published port has no declared protocol. These usually are not HTTP, so they get no link.
const NOT_HTTP = [21, 22, 25, 53, 143, 445, 465, 587, 993, 1883, 3306, 5432, 5672, 6379, 25565, 27017];

/** As `compose ps` chooses it: an address that ends with .1 usually belongs to a bridge. */
function addressOf(node: Schema<"Node"> | undefined): string | undefined {
  const rank = (address: string) => 2 * Number(address.includes(":")) + Number(address.endsWith(".1"));
  return node?.device?.addresses.toSorted((a, b) => rank(a) - rank(b))[0];
}

function nodePortsOf(service: Service, nodes: Schema<"NodeView">[], exposures: Exposure[]): Address[] {
  const { spec, nodePorts, publication, endpoints } = service;
  return (spec?.ports ?? []).flatMap(({ port, nodePort, nodeAddress, protocol }, index) => {
    const number = nodePorts[index] || nodePort;
    if (!number) return [];
    const open = publication?.nodes.filter(({ closed, absent }) => !closed[index] && !absent.includes(index)) ?? [];
    const id = (open.find(({ nodeId }) => endpoints.some((each) => each.nodeId === nodeId)) ?? open[0])?.nodeId;
    if (!id) return { text: `Port ${number} is not open` };
    const audience = exposures.find((each) => each.name === nameOf(service).name && each.port === number)?.audienceKind;
    const bound = ["0.0.0.0", "::"].includes(nodeAddress) ? "" : nodeAddress;
    const host = bound || addressOf(nodes.find(({ node }) => node?.id === id)?.node);
    const udp = protocol === "PROTOCOL_UDP" ? "/udp" : "";
    if (!host || !/^[\da-f.:]+$/i.test(host) || /^(127\.|::1$)/.test(host)) {
      return { text: `${bound ? `${bound}:` : "Port "}${number}${udp} on ${id}`, audience };
    }
    const text = `${host.includes(":") ? `[${host}]` : host}:${number}${udp}`;
    const scheme = [443, 8443].includes(port) ? "https" : "http";
    return { text, audience, url: udp || NOT_HTTP.includes(port) ? undefined : `${scheme}://${text}/` };
  });
}

/** Owned by the app, or mounted by one of its workloads. */
function isDataOf(app: App, workloads: Workload[], { kind, name }: Schema<"ProtectedData">): boolean {
  if (app.history.at(-1)?.members.some((each) => each.kind.toLowerCase() === kind && each.name === name)) return true;
  const mounts = ({ metadata, spec }: Workload) =>
    spec?.volumes.some(({ name: volume, persistent }) =>
      persistent?.perReplica ? name.replace(/\d+$/, "") === `${volume}-${metadata?.name}-` : persistent?.name === name,
    );
  return kind === "volume" && workloads.some(mounts);
}

/** That of its least protected volume or bucket. */
function protectionOf(data: Schema<"ProtectedData">[], complete: boolean): Status {
  const unprotected = data.filter(({ protection }) => protection === "Unprotected").length;
  if (unprotected === data.length && unprotected) return ["warn", "Data not protected"];
  if (unprotected) return ["warn", "Some data not protected"];
  if (data.some(({ warning }) => warning)) return ["warn", "Copies need attention"];
  if (!data.length) return ["neutral", complete ? "No data in volumes" : "Protection not listed"];
  return [
    "ok",
    data.every(({ protection }) => protection === "External") ? "Copied off the fabric" : "Copied to another machine",
  ];
}

/** A problem that names a service or a host concerns only the routes to it. */
function judgedRoutesOf(ingress: Schema<"Ingress">) {
  const problems = ingress.status?.problems.filter(({ warning, reason }) => !warning && reason !== "NotApplied") ?? [];
  return routesOf(ingress).map((route) => {
    const found = problems.find(({ message, host }) => {
      const service = /^service (\S+) /.exec(message)?.[1] ?? route.service;
      return service === route.service && route.text.startsWith(host);
    });
    // A route that its proxy is told to ignore is closed, and not down.
    return { ...route, outage: found?.reason === "NotEnabled" ? undefined : found?.message };
  });
}

function grouped<T>(items: T[] | undefined, key: (item: T) => string | undefined) {
  const groups = new Map<string | undefined, T[]>();
  for (const item of items ?? []) groups.get(key(item))?.push(item) ?? groups.set(key(item), [item]);
  return (wanted: string) => groups.get(wanted) ?? [];
}

const ownerOf = ({ metadata }: { metadata?: Schema<"Metadata"> }) =>
  `${metadata?.namespace}/${metadata?.labels[APP_LABEL]}`;

/** For the apps of `namespace`; by default, of the selected ones. A fact is undefined until it is known. */
export function useAppFacts(namespace?: string) {
  const selected = useNamespace().scope;
  const scope = namespace ? { namespace } : selected;
  const services = useLive("WatchServices", scope).data;
  const ingresses = useLive("WatchIngresses", scope).data;
  const workloads = useLive("WatchWorkloads", scope).data;
  const published = useCan("WatchNodes", "*") && services?.some(({ publication }) => publication);
  const nodes = useLive("WatchNodes", published ? {} : null).data ?? [];
  const backups = useApi("GetBackupStatus", scope, { everyMs: 15_000 }).data;
  const hasPorts = services?.some(({ publication }) => publication);
  const exposuresIn = grouped(
    useApi("ListExposures", hasPorts ? scope : null).data?.exposures,
    (each) => each.namespace,
  );
  const [servicesOf, workloadsOf] = [grouped(services, ownerOf), grouped(workloads, ownerOf)];
  const routesIn = grouped(ingresses?.flatMap(judgedRoutesOf), (route) => route.namespace);
  const dataIn = grouped(backups?.data, (each) => each.namespace);
  return (app: App): { addresses?: Address[]; protection?: Status; workloads: Workload[] } => {
    const { namespace, name } = nameOf(app);
    const own = servicesOf(`${namespace}/${name}`);
    const routes = routesIn(namespace).filter(({ service }) => own.some(({ metadata }) => metadata?.name === service));
    const addresses = [...routes, ...own.flatMap((service) => nodePortsOf(service, nodes, exposuresIn(namespace)))];
    const data = dataIn(namespace).filter((each) => isDataOf(app, workloadsOf(`${namespace}/${name}`), each));
    return {
      addresses: services && ingresses && [...new Map(addresses.map((each) => [each.text, each])).values()],
      workloads: workloadsOf(`${namespace}/${name}`),
      protection: backups && workloads && protectionOf(data, !backups.omittedData),
    };
  };
}
