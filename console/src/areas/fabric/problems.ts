// How the overview shows a problem. The coordinator decides what is one.
import type { Schema } from "@/api";
import { capitalize, path } from "@/ui";
import { pageOf } from "@/ui/resource";

export type Problem = Schema<"Problem">;

export function toneOf({ severity }: Problem): "danger" | "warn" {
  return severity === "warning" ? "warn" : "danger";
}

export function subjectOf({ kind, namespace, name }: Problem): string {
  return [capitalize(kind), namespace && name ? `${namespace}/${name}` : name].filter(Boolean).join(" ");
}

export function hrefOf({ kind, namespace, name, reason }: Problem): string | undefined {
  if (reason === "Incidents") return "/incidents";
  const pages: Record<string, string> = {
    backup: "/backups",
    nodes: "/nodes",
    node: path`/nodes/${name}`,
    storage: name ? path`/nodes/${name}` : "/buckets",
  };
  return pages[kind] ?? pageOf(kind, namespace, name);
}
