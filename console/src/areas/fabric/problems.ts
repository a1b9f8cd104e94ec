// How the overview shows a problem. The coordinator decides what is one.
import type { Schema } from "@/api";
import { capitalize, path } from "@/ui";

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
    nodes: "/nodes",
    node: path`/nodes/${name}`,
    storage: name ? path`/nodes/${name}` : "/buckets",
    workload: path`/workloads/${namespace}/${name}`,
    service: path`/services/${namespace}/${name}`,
    ingress: path`/ingresses/${namespace}/${name}`,
    volume: path`/volumes/${namespace}/${name}`,
    bucket: path`/buckets/${namespace}/${name}`,
    workflow: path`/workflows/${namespace}/${name}`,
  };
  return pages[kind];
}
