// The navigation: each section is one entry of the sidebar, and its pages are links above the page.
import { useQueries } from "@tanstack/react-query";
import {
  Activity,
  Boxes,
  ClipboardCheck,
  HardDrive,
  LayoutGrid,
  type LucideIcon,
  Server,
  Settings,
  Workflow,
} from "lucide-react";
import { useLocation } from "wouter";
import { isRefusal } from "@/api/client";
import { type Permission, useOnlyTasks, usePermissions } from "@/api/session";
import { KINDS, type Kind, type KindName } from "./catalog";

export interface PageEntry {
  label: string;
  href: string;
  /** Hides it from users who may not call this RPC. */
  needs?: Permission;
  /** Hides it while the fabric has nothing of this kind. The search still finds it. */
  uses?: KindName;
}

export interface Section {
  label: string;
  icon: LucideIcon;
  pages: PageEntry[];
}

const TASKS: Section = {
  label: "Tasks",
  icon: ClipboardCheck,
  pages: [{ label: "Tasks", href: "/tasks", uses: "workflows" }],
};

export const SECTIONS: Section[] = [
  { label: "Apps", icon: LayoutGrid, pages: [{ label: "Apps", href: "/" }] },
  {
    label: "Workloads",
    icon: Boxes,
    pages: [
      { label: "Workloads", href: "/workloads", uses: "workloads" },
      { label: "Replicas", href: "/replicas", uses: "workloads" },
      { label: "Services", href: "/services", uses: "services" },
      { label: "Ingresses", href: "/ingresses", uses: "ingresses" },
    ],
  },
  {
    label: "Storage",
    icon: HardDrive,
    pages: [
      { label: "Volumes", href: "/volumes", uses: "volumes" },
      { label: "Snapshots", href: "/snapshots", uses: "snapshots" },
      { label: "Buckets", href: "/buckets", uses: "buckets" },
      { label: "Backups", href: "/backups" },
    ],
  },
  {
    label: "Workflows",
    icon: Workflow,
    pages: [
      { label: "Workflows", href: "/workflows", uses: "workflows" },
      { label: "Runs", href: "/runs", uses: "runs" },
      { label: "Incidents", href: "/incidents", uses: "runs" },
      { label: "Lineage", href: "/lineage", uses: "datasets" },
    ],
  },
  TASKS,
  {
    label: "Nodes",
    icon: Server,
    pages: [
      { label: "Nodes", href: "/nodes", needs: "ListNodes" },
      { label: "Network", href: "/network", needs: "ListNodes" },
    ],
  },
  {
    label: "Monitoring",
    icon: Activity,
    pages: [
      { label: "Problems", href: "/problems" },
      { label: "Events", href: "/events" },
      { label: "Notifications", href: "/notifications", needs: "ListNotificationChannels" },
      { label: "Silences", href: "/silences", needs: "GetAlertStatus", uses: "channels" },
    ],
  },
  {
    label: "Administration",
    icon: Settings,
    pages: [
      { label: "People", href: "/users", needs: "ListUsers" },
      { label: "Tokens", href: "/tokens" },
      { label: "Private access", href: "/access" },
      { label: "Policies", href: "/policies", uses: "policies" },
      { label: "Quotas", href: "/quotas", uses: "quotas" },
      { label: "Secrets", href: "/secrets", needs: "ListSecrets", uses: "secrets" },
      { label: "Audit log", href: "/audit", needs: "ListAuditRecords" },
    ],
  },
];

const OPTIONAL = [...new Set(SECTIONS.flatMap(({ pages }) => pages.flatMap(({ uses }) => uses ?? [])))];

/** Whether the user may see a page or a kind. False until the answer is known. */
export function useAllows(): (entry: { needs?: Permission }) => boolean {
  const allowed = usePermissions();
  return ({ needs }) => !needs || !!allowed?.has(needs);
}

function useKindsInUse(enabled: boolean): Set<KindName> {
  const allows = useAllows();
  const answers = useQueries({
    queries: OPTIONAL.map((name) => ({
      queryKey: ["in use", name],
      async queryFn({ signal }: { signal: AbortSignal }) {
        const { found, more } = await KINDS[name].list(1, signal);
        return found.length > 0 || more;
      },
      enabled: enabled && allows(KINDS[name] as Kind),
      staleTime: 30_000,
      refetchInterval: ({ state }: { state: { error: unknown } }) => !isRefusal(state.error) && 30_000,
    })),
  });
  // After an error the page is offered, and shows that error.
  return new Set(OPTIONAL.filter((_, index) => answers[index]?.data ?? answers[index]?.isError));
}

/** The sections with the pages to offer, and the one that the present page belongs to. */
export function useSections(): { sections: Section[]; current: Section | undefined } {
  const segment = useLocation()[0].split("/")[1] ?? "";
  const here = ["apps", "deploy"].includes(segment) ? "/" : `/${segment === "batches" ? "workflows" : segment}`;
  const onlyTasks = useOnlyTasks();
  const allows = useAllows();
  const used = useKindsInUse(!onlyTasks);
  const offered = (page: PageEntry) => allows(page) && (!page.uses || used.has(page.uses) || page.href === here);
  const sections = onlyTasks
    ? [TASKS]
    : SECTIONS.map((each) => ({ ...each, pages: each.pages.filter(offered) })).filter(({ pages }) => pages.length);
  return { sections, current: sections.find(({ pages }) => pages.some(({ href }) => href === here)) };
}
