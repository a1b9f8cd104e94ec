// When an app sleeps, and what keeps it awake.
import type { ReactNode } from "react";
import { type Schema, useApi } from "@/api";
import { formatDuration } from "@/ui";
import { nameOf } from "@/ui/resource";
import type { App } from "../home/app-facts";
import { useWorkloads } from "./members";

const CLIENTS_MAX = 3;

function clientOf({ address, userAgent, path, port, ageMs }: Schema<"RecentClient">): string {
  const what = path
    ? `${address} (${userAgent || "no user agent"}) requested ${path}`
    : `${address || "A client of a node"} connected to port ${port}`;
  return `${what}, ${formatDuration(Math.max(Number(ageMs), 1000))} ago`;
}

/** Rows for a KeyValue; none for an app that never sleeps. */
export function useSleepRows(app: App): [string, ReactNode][] {
  const workloads = useWorkloads(app).data ?? [];
  const input = { namespace: nameOf(app).namespace, workloads: workloads.map((each) => nameOf(each).name) };
  const traffic = useApi("GetTraffic", workloads.length ? input : null, { everyMs: 15_000 }).data;
  const afterMs = Number(traffic?.sleepAfterMs ?? 0);
  if (!traffic || !afterMs) return [];
  const rows: [string, ReactNode][] = [["Sleeps", `After ${formatDuration(afterMs)} without traffic`]];
  if (app.status?.phase !== "Running") return rows;
  const obstacle = workloads.map(({ status }) => status?.message.split("stays awake: ")[1]).find(Boolean);
  const clients = traffic.clients.filter(({ ageMs }) => Number(ageMs) < afterMs + 1000).slice(0, CLIENTS_MAX);
  const causes = obstacle ? [obstacle] : clients.map(clientOf);
  const hint = !obstacle && clients.some(({ path }) => path) && (
    <p key="hint" className="hint">
      To exempt an uptime monitor, list its path, user agent or address in the label <code>cloudless.dev/monitors</code>
      .
    </p>
  );
  if (causes.length) rows.push(["Kept awake by", [...causes.map((each) => <p key={each}>{each}</p>), hint]]);
  return rows;
}
