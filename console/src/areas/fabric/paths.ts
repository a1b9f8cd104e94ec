// Probes the overlay's paths. A probe opens a session between two nodes, so only the pairs on the map are probed.
import { type Query, useQueries } from "@tanstack/react-query";
import { call, type Schema } from "@/api";
import type { Tone } from "@/ui";

export type PathKind = "direct" | "punched" | "relayed" | "failed" | "probing";

export const PATH_KINDS: Record<PathKind, [label: string, Tone]> = {
  direct: ["Direct", "ok"],
  punched: ["Direct via NAT", "info"],
  relayed: ["Relayed", "warn"],
  failed: ["No path", "danger"],
  probing: ["Probing", "neutral"],
};

export interface Path {
  source: string;
  target: string;
  kind: PathKind;
  found?: Schema<"NetworkPath">;
  error?: string;
}

// A browser has six connections to the server, and a probe may take seconds.
const lanes: Promise<unknown>[] = [Promise.resolve(), Promise.resolve(), Promise.resolve()];

function inTurn<T>(task: () => Promise<T>): Promise<T> {
  const result = (lanes.shift() ?? Promise.resolve()).then(task);
  lanes.push(result.catch(() => {}));
  return result;
}

async function probe(source: string, target: string, signal: AbortSignal): Promise<Path> {
  try {
    const { path } = await inTurn(() => call("GetPath", { source, target }, signal));
    const kind = path?.relay ? "relayed" : path?.kind === "punched" ? "punched" : "direct";
    return { source, target, kind: path ? kind : "failed", found: path };
  } catch (error) {
    // An unreachable peer is a result, and says nothing about the console's own connection.
    return { source, target, kind: "failed", error: (error as Error).message };
  }
}

export function usePaths(pairs: [string, string][]): Path[] {
  const results = useQueries({
    queries: pairs.map(([source, target]) => ({
      queryKey: ["path", source, target],
      queryFn: ({ signal }: { signal: AbortSignal }) => probe(source, target, signal),
      staleTime: 30_000,
      // A new session starts through a relay, and may become direct within seconds.
      refetchInterval: ({ state }: Query<Path>) =>
        state.data?.kind === "relayed" && state.dataUpdateCount < 4 ? 2000 : 30_000,
    })),
  });
  return pairs.map(([source, target], index) => results[index]?.data ?? { source, target, kind: "probing" });
}
