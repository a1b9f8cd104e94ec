// The logged-in user, the selected namespace, and permissions.
import { useQuery } from "@tanstack/react-query";
import { createContext, type ReactNode, useContext } from "react";
import { useParam } from "@/ui/navigation";
import { request } from "./client";
import type { Rpc, Schema } from "./types";

export interface Session {
  user: Schema<"WhoAmIResponse">;
  /** The default namespace. */
  namespace: string;
  context: string;
  version: string;
}

export const SessionContext = createContext<Session | undefined>(undefined);

export function useSession(): Session {
  const session = useContext(SessionContext);
  if (!session) throw new Error("useSession needs a logged-in user");
  return session;
}

/** Whether the user has no role but `tasks`, and so may see only the inbox and their own tokens. */
export function useOnlyTasks(): boolean {
  const { bindings } = useSession().user;
  return bindings.length > 0 && bindings.every(({ role }) => role === "ROLE_TASKS");
}

export const TASK_ROLE_SEGMENTS = ["tasks", "tokens", "account"];

export interface NamespaceSelection {
  /** Empty: all namespaces. */
  namespace: string;
  /** The selection as input of a list or watch. */
  scope: { namespace: string } | { allNamespaces: true };
  /** The namespace for new resources: the selected one, or else the default. */
  target: string;
}

export function useNamespace(): NamespaceSelection {
  const [namespace] = useParam("ns");
  const fallback = useSession().namespace || "default";
  return { namespace, scope: namespace ? { namespace } : { allNamespaces: true }, target: namespace || fallback };
}

export function useNamespaces(): string[] {
  const { data } = useQuery({
    queryKey: ["namespaces"],
    queryFn: () => request<{ namespaces: string[] }>("GET", "/console/namespaces"),
    refetchInterval: 60_000,
  });
  return data?.namespaces ?? [];
}

/** Exec has no HTTP route. */
export type Permission = Rpc | "Exec";

/** The RPCs that the user may call in a namespace (default: `target`; "*": all). Undefined while loading. */
export function usePermissions(namespace?: string): ReadonlySet<string> | undefined {
  const { target } = useNamespace();
  const query = { namespace: namespace || target };
  return useQuery({
    queryKey: ["session", "permissions", query.namespace],
    queryFn: async () =>
      new Set((await request<{ allowed: string[] }>("GET", "/console/permissions", { query })).allowed),
    staleTime: 60_000,
  }).data;
}

/** False until the answer is known, so a forbidden button never appears. */
export function useCan(rpc: Permission, namespace?: string): boolean {
  return usePermissions(namespace)?.has(rpc) ?? false;
}

export function Can({ rpc, namespace, children }: { rpc: Permission; namespace?: string; children: ReactNode }) {
  return useCan(rpc, namespace) ? children : null;
}
