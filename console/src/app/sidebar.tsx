import {
  Activity,
  Archive,
  BookOpen,
  Box,
  Boxes,
  Camera,
  CirclePlay,
  ClipboardCheck,
  DatabaseBackup,
  Gauge,
  GitFork,
  Globe,
  HardDrive,
  KeyRound,
  Lock,
  LogOut,
  type LucideIcon,
  Monitor,
  Moon,
  Network,
  Scale,
  ScrollText,
  Server,
  ShieldCheck,
  Siren,
  Sun,
  Users,
  Waypoints,
  Workflow,
} from "lucide-react";
import { useLocation } from "wouter";
import { request, setCsrfToken } from "@/api/client";
import {
  type Permission,
  TASK_ROLE_SEGMENTS,
  useNamespace,
  useNamespaces,
  useOnlyTasks,
  usePermissions,
  useSession,
} from "@/api/session";
import { useStore } from "@/api/store";
import { IconButton, LinkButton } from "@/ui/button";
import { Select } from "@/ui/form";
import { Link, setParams } from "@/ui/navigation";
import { setTheme, type Theme, theme } from "@/ui/theme";
import { toastError } from "@/ui/toast";
import icon from "./icon.svg";

/** The last element hides the entry from users who may not call that RPC. */
type Entry = [label: string, href: string, icon: LucideIcon, needs?: Permission];

const SECTIONS: Record<string, Entry[]> = {
  Fabric: [
    ["Overview", "/", Gauge],
    ["Nodes", "/nodes", Server, "ListNodes"],
    ["Network", "/network", Waypoints, "ListNodes"],
    ["Events", "/events", Activity],
  ],
  Workloads: [
    ["Workloads", "/workloads", Boxes],
    ["Replicas", "/replicas", Box],
    ["Services", "/services", Network],
    ["Ingresses", "/ingresses", Globe],
  ],
  Storage: [
    ["Volumes", "/volumes", HardDrive],
    ["Snapshots", "/snapshots", Camera],
    ["Buckets", "/buckets", Archive],
    ["Backups", "/backups", DatabaseBackup],
  ],
  Workflows: [
    ["Workflows", "/workflows", Workflow],
    ["Runs", "/runs", CirclePlay],
    ["Tasks", "/tasks", ClipboardCheck],
    ["Incidents", "/incidents", Siren],
    ["Lineage", "/lineage", GitFork],
  ],
  Administration: [
    ["Users", "/users", Users, "ListUsers"],
    ["Tokens", "/tokens", KeyRound],
    ["Policies", "/policies", ShieldCheck, "ListPolicies"],
    ["Quotas", "/quotas", Scale, "ListQuotas"],
    ["Secrets", "/secrets", Lock, "ListSecrets"],
    ["Audit log", "/audit", ScrollText, "ListAuditRecords"],
  ],
};

const NEXT_THEME: Record<Theme, [LucideIcon, Theme]> = {
  system: [Monitor, "light"],
  light: [Sun, "dark"],
  dark: [Moon, "system"],
};

export function Brand() {
  return (
    <Link href="/" className="brand">
      <img src={icon} alt="" width={22} height={22} />
      Cloudless
    </Link>
  );
}

function logOut(): void {
  request("POST", "/console/logout", { body: {} }).then(() => setCsrfToken(""), toastError);
}

export function Sidebar() {
  const [location] = useLocation();
  const { user, context } = useSession();
  const { namespace } = useNamespace();
  const namespaces = [...new Set([...useNamespaces(), namespace])].filter(Boolean);
  const allowed = usePermissions();
  const current = useStore(theme);
  const [themeIcon, nextTheme] = NEXT_THEME[current];
  const section = `/${location.split("/")[1]}`;
  const onlyTasks = useOnlyTasks();
  const shown = ([, href, , needs]: Entry) =>
    onlyTasks ? TASK_ROLE_SEGMENTS.includes(href.slice(1)) : !needs || allowed?.has(needs);
  const sections = Object.entries(SECTIONS).filter(([, entries]) => entries.some(shown));
  return (
    <div className="sidebar">
      <div className="sidebar-top">
        <Brand />
        <Select
          label="Namespace"
          value={namespace}
          options={[["", "All namespaces"], ...namespaces]}
          onChange={(ns) => setParams({ ns })}
        />
      </div>
      <nav aria-label="Main">
        {sections.map(([title, entries]) => (
          <div key={title}>
            <p className="nav-title">{title}</p>
            <ul aria-label={title}>
              {entries.filter(shown).map(([label, href, Icon]) => (
                <li key={href}>
                  <Link href={href} aria-current={href === section ? "page" : undefined}>
                    <Icon />
                    {label}
                  </Link>
                </li>
              ))}
            </ul>
          </div>
        ))}
      </nav>
      <div className="sidebar-user">
        <div className="grow">
          <p className="strong truncate" title={user.actor}>
            {user.actor.replace(/^user\//, "")}
          </p>
          <p className="hint truncate">{context || window.location.host}</p>
        </div>
        <LinkButton
          variant="ghost"
          small
          icon={BookOpen}
          href="/docs"
          aria-label="API reference"
          title="API reference"
        />
        <IconButton
          icon={themeIcon}
          label={`Theme: ${current}. Switch to ${nextTheme}`}
          onClick={() => setTheme(nextTheme)}
        />
        <IconButton icon={LogOut} label="Log out" onClick={logOut} />
      </div>
    </div>
  );
}
