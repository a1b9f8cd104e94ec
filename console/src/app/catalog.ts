// The kinds of resource that have pages. The search reads them, and the navigation hides those without any.
import { call } from "@/api/client";
import type { Permission } from "@/api/session";
import type { Input, Output, Rpc, Schema } from "@/api/types";
import { path } from "@/ui/navigation";
import { routeName } from "@/ui/resource";

export interface Found {
  name: string;
  namespace: string;
  href: string;
  /** More text that a search matches, such as images or hosts. */
  detail?: string;
}

export interface Kind {
  noun: string;
  /** Asking without it would only add a denial to the audit log. */
  needs?: Permission;
  list(pageSize: number, signal: AbortSignal): Promise<{ found: Found[]; more: boolean }>;
}

function kind<Name extends Rpc>(
  noun: string,
  rpc: Name,
  input: (pageSize: number) => Input<Name>,
  items: (page: Output<Name>) => Found[],
) {
  const list: Kind["list"] = async (pageSize, signal) => {
    const page = await call(rpc, input(pageSize), signal);
    return { found: items(page), more: !!(page as { nextPageToken?: string }).nextPageToken };
  };
  return { noun, list };
}

type Named = { metadata?: Schema<"Metadata"> };

function withPage<T extends Named>(collection: string, items: T[], detail?: (item: T) => string[] | undefined) {
  return items.map((item) => {
    const { name = "", namespace = "" } = item.metadata ?? {};
    const href = namespace ? path`/${collection}/${namespace}/${name}` : path`/${collection}/${name}`;
    return { name, namespace, href, detail: [...new Set(detail?.(item))].join(" ") };
  });
}

/** For a kind that has only a list. */
function inList(collection: string, items: Named[]): Found[] {
  return withPage(collection, items).map((each) => ({ ...each, href: path`/${collection}?q=${each.name}` }));
}

// The secret that stores a revision of an app.
const APP_REVISION = /^app\.[^.]+\.\d+\.[\da-f]+$/;

const ALL = (pageSize: number) => ({ allNamespaces: true, pageSize });

export const KINDS = {
  apps: kind("App", "ListApps", ALL, (page) => withPage("apps", page.apps)),
  nodes: {
    ...kind(
      "Node",
      "ListNodes",
      (pageSize) => ({ pageSize }),
      ({ nodes }) =>
        nodes.map(({ node }) => ({
          name: node?.id ?? "",
          namespace: "",
          href: path`/nodes/${node?.id}`,
          detail: node?.device?.addresses.join(" "),
        })),
    ),
    needs: "ListNodes",
  },
  workloads: kind("Workload", "ListWorkloads", ALL, (page) =>
    withPage("workloads", page.workloads, ({ spec }) => spec?.containers.map(({ image }) => image)),
  ),
  ingresses: kind("Ingress", "ListIngresses", ALL, (page) =>
    page.ingresses.flatMap((ingress) =>
      withPage("ingresses", [ingress], ({ metadata, spec }) => [
        metadata?.name ?? "",
        ...(spec?.rules.slice(1).map(({ host }) => host) ?? []),
      ]).map((found) => ({ ...found, name: routeName(ingress) })),
    ),
  ),
  services: kind("Service", "ListServices", ALL, (page) => withPage("services", page.services)),
  volumes: kind("Volume", "ListVolumes", ALL, (page) => withPage("volumes", page.volumes)),
  buckets: kind("Bucket", "ListBuckets", ALL, (page) => withPage("buckets", page.buckets)),
  workflows: kind("Workflow", "ListWorkflows", ALL, (page) => withPage("workflows", page.workflows)),
  snapshots: kind("Snapshot", "ListVolumeSnapshots", ALL, (page) => inList("snapshots", page.volumesnapshots)),
  datasets: kind("Dataset", "ListDatasets", ALL, ({ datasets }) =>
    datasets.map(({ name }) => ({ name, namespace: "", href: path`/lineage?dataset=${name}` })),
  ),
  users: {
    ...kind(
      "User",
      "ListUsers",
      () => ({}),
      ({ users }) => users.map(({ name }) => ({ name, namespace: "", href: path`/users?person=${name}` })),
    ),
    needs: "ListUsers",
  },
  channels: {
    ...kind(
      "Channel",
      "ListNotificationChannels",
      () => ({}),
      (page) => inList("notifications", page.channels),
    ),
    needs: "ListNotificationChannels",
  },
  policies: kind("Policy", "ListPolicies", ALL, (page) => withPage("policies", page.policies)),
  quotas: kind("Quota", "ListQuotas", ALL, (page) => inList("quotas", page.quotas)),
  secrets: {
    ...kind("Secret", "ListSecrets", ALL, (page) =>
      inList("secrets", page.secrets).filter(({ name }) => !APP_REVISION.test(name)),
    ),
    needs: "ListSecrets",
  },
  replicas: kind(
    "Replica",
    "ListReplicas",
    (size) => ({ ...ALL(size), omitScores: true }),
    ({ replicas }) =>
      replicas.map(({ id, namespace, nodeId }) => ({
        name: id,
        namespace,
        href: path`/replicas/${namespace}/${id}`,
        detail: nodeId,
      })),
  ),
  runs: kind("Run", "ListWorkflowRuns", ALL, ({ runs }) =>
    runs.map(({ id, namespace, workflow, key }) => ({
      name: `${workflow} #${id}`,
      namespace,
      href: path`/runs/${namespace}/${id}`,
      detail: key,
    })),
  ),
} satisfies Record<string, Kind>;

export type KindName = keyof typeof KINDS;
