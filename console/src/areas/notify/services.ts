import type { Schema } from "@/api";

export type Channel = Schema<"NotificationChannel">;

export const SERVICES: Record<string, { label: string; example: string; hint: string }> = {
  ntfy: { label: "ntfy", example: "ntfys://ntfy.sh/TOPIC", hint: "Subscribe to the same topic in the ntfy app." },
  mail: {
    label: "Mail",
    example: "mailtos://USER:PASSWORD@example.org?smtp=mail.example.org&to=ops@example.org",
    hint: "Percent-encode special characters in the password.",
  },
  slack: { label: "Slack", example: "https://hooks.slack.com/services/…", hint: "The URL of an incoming webhook." },
  discord: { label: "Discord", example: "https://discord.com/api/webhooks/…", hint: "The URL of a channel's webhook." },
  telegram: { label: "Telegram", example: "tgram://BOT_TOKEN/CHAT_ID", hint: "The token is from @BotFather." },
  gotify: { label: "Gotify", example: "gotifys://gotify.example.org/TOKEN", hint: "The token of an application." },
  teams: { label: "Teams", example: "https://…/workflows/…", hint: "The URL of a workflow with a webhook trigger." },
  googlechat: { label: "Google Chat", example: "https://chat.googleapis.com/…", hint: "The URL of a space's webhook." },
  webhook: { label: "Webhook", example: "https://example.org/hook", hint: "It receives signed JSON." },
  heartbeat: {
    label: "Heartbeat",
    example: "https://hc-ping.com/UUID",
    hint: "An outside monitor, which alarms when the fabric stops requesting this URL.",
  },
};

export const SEVERITIES: [string, string][] = [
  ["warning", "All problems"],
  ["error", "Errors and critical problems"],
  ["critical", "Critical problems"],
  ["none", "No problems"],
];

export const serviceOf = ({ service }: Channel) => SERVICES[service]?.label ?? service;
