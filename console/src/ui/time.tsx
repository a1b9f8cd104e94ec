import { useSyncExternalStore } from "react";
import { Store } from "@/api/store";
import { formatDuration, formatTime, NONE, type Numeric } from "./format";

const clock = new Store(Date.now());
setInterval(() => clock.set(Date.now()), 1000);

/** The time in milliseconds. Renders the component every second. */
export function useNow(): number {
  return useSyncExternalStore(clock.subscribe, clock.get);
}

function relative(ageMs: number): string {
  if (Math.abs(ageMs) < 10_000) return "just now";
  const [span] = formatDuration(Math.abs(ageMs)).split(" ");
  return ageMs > 0 ? `${span} ago` : `in ${span}`;
}

/** "5m ago" or "in 2h", with the exact time as tooltip. */
export function Time({ ms }: { ms: Numeric }) {
  const text = useSyncExternalStore(clock.subscribe, () => relative(clock.get() - Number(ms)));
  const date = new Date(Number(ms));
  if (!(date.getTime() > 0)) return <span className="muted">{NONE}</span>;
  return (
    <time dateTime={date.toISOString()} title={formatTime(ms)}>
      {text}
    </time>
  );
}
