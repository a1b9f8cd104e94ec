// The problems that the overview lists, worst first.
import type { Schema } from "@/api";
import { formatBytes, path, plural } from "@/ui";
import { isReady, nodeStatus } from "./node-status";
import type { NodeView } from "./use-nodes";

export interface Problem {
  tone: "danger" | "warn";
  subject: string;
  text: string;
  href?: string;
}

type Status = Schema<"GetStatusResponse">;

const SILENT_MS = 10_000;
const CA_WARNING_MS = 90 * 86_400_000;
const BACKUP_INTERVALS_MAX = 3;

/** Only the leader knows this of every member. */
export function isSilent({ asked, contactAgeMs, role }: Schema<"CoordinatorView">): boolean {
  return !asked && role !== "leader" && Number(contactAgeMs) > SILENT_MS;
}

function* ofCoordinators(status: Status): Generator<Problem> {
  const subject = status.coordinatorId;
  const nowMs = Number(status.wallClockMs);
  if (!status.leaderId) yield { tone: "danger", subject: "Coordinators", text: "No leader is elected, so writes wait" };
  for (const view of status.coordinators.filter(isSilent)) {
    yield { tone: "warn", subject: view.coordinator?.id ?? "", text: "The coordinator does not answer" };
  }
  if (status.masterKeyProblem) yield { tone: "danger", subject: "Master key", text: status.masterKeyProblem };
  const lastBackupMs = Number(status.lastBackupAtMs);
  const intervalMs = Number(status.backupIntervalMs);
  if (status.backupFailure) yield { tone: "warn", subject: "Backup", text: status.backupFailure };
  else if (intervalMs && lastBackupMs && nowMs - lastBackupMs > BACKUP_INTERVALS_MAX * intervalMs) {
    yield { tone: "warn", subject: "Backup", text: `The newest backup of ${subject} is overdue` };
  }
  const freeBytes = Number(status.dataFreeBytes);
  if (freeBytes < Math.min(Number(status.dataTotalBytes) / 20, 2 ** 30)) {
    yield { tone: "warn", subject, text: `Only ${formatBytes(freeBytes)} of its disk is free` };
  }
  const leftMs = Number(status.authorityExpiresAtMs) - nowMs;
  if (Number(status.authorityExpiresAtMs) && leftMs < CA_WARNING_MS) {
    const text = leftMs > 0 ? `Expires in ${plural(Math.floor(leftMs / 86_400_000), "day")}` : "Has expired";
    yield { tone: leftMs > 0 ? "warn" : "danger", subject: "CA", text: `${text}: see \`cloudlessctl ca --help\`` };
  }
}

function* ofNodes(nodes: NodeView[]): Generator<Problem> {
  for (const view of nodes) {
    const { node, usage } = view;
    const about = { subject: node.id, href: path`/nodes/${node.id}` };
    if (!isReady(node)) {
      const text = [nodeStatus(view)[0], node.stateReason].filter(Boolean).join(": ");
      yield { ...about, tone: node.state === "NODE_STATE_LOST" ? "danger" : "warn", text };
    } else if (usage?.pressure.length) yield { ...about, tone: "warn", text: `Low on ${usage.pressure.join(" and ")}` };
  }
}

const WORKLOAD_TONES: Record<string, Problem["tone"]> = {
  WORKLOAD_PHASE_FAILED: "danger",
  WORKLOAD_PHASE_DEGRADED: "warn",
  WORKLOAD_PHASE_PENDING: "warn",
};

function* ofWorkloads(workloads: Schema<"Workload">[]): Generator<Problem> {
  for (const { metadata, status } of workloads) {
    const tone = WORKLOAD_TONES[status?.phase ?? ""];
    if (!tone || !metadata || !status) continue;
    yield {
      tone,
      subject: `${metadata.namespace}/${metadata.name}`,
      text: status.message || `${status.ready} of ${plural(status.desired, "replica")} ready`,
      href: path`/workloads/${metadata.namespace}/${metadata.name}`,
    };
  }
}

export function findProblems(status: Status, nodes: NodeView[], workloads: Schema<"Workload">[], incidents: number) {
  const problems = [...ofCoordinators(status), ...ofNodes(nodes), ...ofWorkloads(workloads)];
  if (incidents) {
    problems.unshift({ tone: "warn", subject: "Workflows", text: "Runs have open incidents", href: "/incidents" });
  }
  return problems.sort((a, b) => Number(b.tone === "danger") - Number(a.tone === "danger"));
}
