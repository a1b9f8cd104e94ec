import type { Schema } from "@/api";

export type Task = Schema<"HumanTask">;

export const titleOf = (task: Task) => task.title || task.name || task.step;

function displayName(name: string): string {
  return name.startsWith("group/") ? `the group ${name.slice("group/".length)}` : name.replace(/^(user|oidc)\//, "");
}

/** Who the task is with, as the caller sees it. */
export function audienceOf(task: Task): string {
  if (task.assignee) return task.mayComplete ? "Assigned to you" : `Assigned to ${displayName(task.assignee)}`;
  return `Open to ${task.candidates.map(displayName).join(", ") || "all operators"}`;
}
