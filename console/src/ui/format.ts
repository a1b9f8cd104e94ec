/** The API sends 64-bit integers as strings. */
export type Numeric = number | string | undefined;

export const NONE = "–";

function rounded(value: number): string {
  return String(Number(value.toFixed(value < 100 ? 1 : 0)));
}

export function formatBytes(bytes: Numeric): string {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  const value = Number(bytes ?? 0);
  const power = Math.min(Math.floor(Math.log2(Math.max(value, 1)) / 10), units.length - 1);
  return `${rounded(value / 1024 ** power)} ${units[power]}`;
}

export function formatCpu(millicores: Numeric): string {
  const value = Number(millicores ?? 0);
  if (value > 0 && value < 10) return "under 0.01 cores";
  return plural(Number((value / 1000).toFixed(value < 1000 ? 2 : 1)), "core");
}

/** At most two units: 850ms, 4.2s, 3m 5s, 2h 10m, 3d 4h. */
export function formatDuration(ms: Numeric): string {
  const value = Math.max(Number(ms ?? 0), 0);
  if (value < 1000) return `${Math.round(value)}ms`;
  if (value < 10_000) return `${rounded(value / 1000)}s`;
  const seconds = Math.floor(value / 1000);
  const minutes = Math.floor(seconds / 60);
  const hours = Math.floor(minutes / 60);
  const pair = (large: string, small: number, unit: string) => (small ? `${large} ${small}${unit}` : large);
  if (minutes < 1) return `${seconds}s`;
  if (hours < 1) return pair(`${minutes}m`, seconds % 60, "s");
  if (hours < 24) return pair(`${hours}h`, minutes % 60, "m");
  return pair(`${Math.floor(hours / 24)}d`, hours % 24, "h");
}

const DATE_TIME = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "medium" });
const NUMBER = new Intl.NumberFormat("en");

export function formatTime(ms: Numeric): string {
  const date = new Date(Number(ms));
  return date.getTime() > 0 ? DATE_TIME.format(date) : NONE;
}

export function formatCount(count: Numeric): string {
  return NUMBER.format(Number(count ?? 0));
}

export function formatPercent(fraction: number): string {
  return `${Math.round(fraction * 100)}%`;
}

export function plural(count: Numeric, noun: string, nouns = `${noun}s`): string {
  return `${formatCount(count)} ${Number(count) === 1 ? noun : nouns}`;
}

export function capitalize(text: string): string {
  // A command, a host name and a resource keep their spelling.
  if (/^(cloudlessctl|[\w-]+[./]\w)/.test(text)) return text;
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** enumLabel("NODE_STATE_READY", "NODE_STATE_") is "Ready". */
export function enumLabel(value: string | undefined, prefix: string): string {
  const word = (value ?? "").replace(prefix, "");
  return !word || word === "UNSPECIFIED" ? "Unknown" : capitalize(word.toLowerCase().replaceAll("_", " "));
}
