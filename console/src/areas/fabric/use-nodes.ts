import { useQuery } from "@tanstack/react-query";
import { useMemo } from "react";
import { call, type LiveList, type Schema, useLive } from "@/api";

export type Node = Schema<"Node">;
export type NodeView = Schema<"NodeView"> & { node: Node };
type Load = Pick<NodeView, "usage" | "reserved" | "replicas"> & { revision: number };

async function readLoads(signal: AbortSignal): Promise<Map<string, Load>> {
  const loads = new Map<string, Load>();
  let pageToken = "";
  do {
    const page = await call("ListNodes", { pageSize: 250, pageToken }, signal);
    for (const { node, usage, reserved, replicas } of page.nodes) {
      if (node) loads.set(node.id, { usage, reserved, replicas, revision: Number(node.revision) });
    }
    pageToken = page.nextPageToken;
  } while (pageToken);
  return loads;
}

/** All nodes. Load is not replicated state, so the watch does not report it: it is polled, at most 50 nodes a second. */
export function useNodes(enabled = true): LiveList<NodeView> {
  const { data, error } = useLive("WatchNodes", enabled ? {} : null) as LiveList<NodeView>;
  const { data: loads } = useQuery({
    queryKey: ["node loads"],
    queryFn: ({ signal }) => readLoads(signal),
    enabled: data !== undefined,
    // The watch begins with the current load.
    initialData: () => new Map<string, Load>(),
    staleTime: Number.POSITIVE_INFINITY,
    gcTime: 0,
    refetchInterval: 5000 * Math.ceil(Math.max(data?.length ?? 0, 1) / 250),
  });
  return useMemo(() => {
    const current = (view: NodeView) => {
      const load = loads.get(view.node.id);
      return load && load.revision >= Number(view.node.revision) ? { ...view, ...load } : view;
    };
    return { data: data?.map(current), error };
  }, [data, error, loads]);
}
