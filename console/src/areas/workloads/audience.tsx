// Shows who gets in. The coordinator computes that.
import { Ban, CircleHelp, Globe, KeyRound, type LucideIcon, Network, Smartphone } from "lucide-react";
import type { Schema } from "@/api";
import "./audience.css";

export type Exposure = Schema<"Exposure">;

const KINDS: Record<string, [LucideIcon, string]> = {
  anyone: [Globe, "Public"],
  networks: [Network, "Some networks"],
  users: [KeyRound, "Login"],
  devices: [Smartphone, "Private"],
  nobody: [Ban, "Closed"],
};

/** Its icon and its short name. */
export function audienceOf(kind: string | undefined): [LucideIcon, string] {
  return KINDS[kind ?? ""] ?? [CircleHelp, ""];
}

/** Without `text`, the short name. */
export function AudienceBadge({ kind, text }: { kind: string | undefined; text?: string }) {
  const [Icon, name] = audienceOf(kind);
  return (
    <span className={`audience tone-${kind === "anyone" ? "warn" : "neutral"}`}>
      <Icon /> {text ? `Open to ${text}` : name || "Unknown"}
    </span>
  );
}
