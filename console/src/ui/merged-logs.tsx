// The lines of all replicas of an app or a workload, with their times. The coordinator searches them.
import { type ReactNode, useEffect, useState } from "react";
import { backoffMs, isRetryable } from "@/api/client";
import { useApi } from "@/api/queries";
import { openStream } from "@/api/streams";
import type { Input, Output, Schema } from "@/api/types";
import { Select } from "./form";
import { LINES_MAX, LogBuffer } from "./log-buffer";
import { type Log, LogFrame, OPENING, PREFIX_END, PUBLISH_MS } from "./logs";
import { useParam } from "./navigation";
import { ErrorText, Message, Notice } from "./states";

type Request = Input<"ReadLogs">;
type Line = Schema<"ReplicaLogLine">;
type Merged = Log & { gaps: string[] };

const NONE_YET: Merged = { ...OPENING, gaps: [] };
const TIME = new Intl.DateTimeFormat("sv", { dateStyle: "short", timeStyle: "medium" }); // 2026-01-31 23:59:59
const GAPS_MAX = 3;
const TYPING_MS = 300;
const HOUR_MS = 3_600_000;

function labelled({ timeMs, replicaId, container, text }: Line, app = ""): string {
  const source = app && replicaId.startsWith(`${app}-`) ? replicaId.slice(app.length + 1) : replicaId;
  const of = container === "main" || replicaId.startsWith(`${container}-`) ? "" : `/${container}`;
  return `${TIME.format(Number(timeMs))} ${source}${of}${PREFIX_END}${text}`;
}

/** After a lost connection it reads the lines again. A change of `version` does so too. */
function useLines(request: Request, format: (line: Line, app?: string) => string, version = 0): Merged {
  const [log, setLog] = useState(NONE_YET);
  const key = JSON.stringify(request);
  useEffect(() => setLog(NONE_YET), [key]);
  useEffect(() => {
    const asked: Request = JSON.parse(key);
    let failures = 0;
    let timer: ReturnType<typeof setTimeout> | undefined;
    let close = () => {};
    const open = () => {
      const buffer = new LogBuffer();
      const gaps = new Set<string>();
      let caughtUp = false;
      const publish = (state: Log["state"], error?: Log["error"]) => {
        clearTimeout(timer);
        timer = undefined;
        const read = { ...buffer.snapshot(), gaps: [...gaps] };
        setLog((before) => ({ ...(caughtUp || !error ? read : before), state, error }));
      };
      close = openStream<"ReadLogs", Output<"ReadLogs">>("ReadLogs", asked, {
        onMessages(messages) {
          for (const message of messages) {
            buffer.appendText(message.lines.map((line) => `${format(line, asked.app)}\n`).join(""));
            for (const gap of message.gaps) if (gaps.size < GAPS_MAX) gaps.add(gap.message);
            caughtUp ||= message.caughtUp;
          }
          if (!caughtUp) return;
          failures = 0;
          timer ??= setTimeout(() => publish("open"), PUBLISH_MS);
        },
        onEnd(error) {
          publish(isRetryable(error) ? "retrying" : "ended", error);
          if (isRetryable(error)) timer = setTimeout(reopen, backoffMs(failures++));
        },
      });
    };
    const reopen = () => {
      timer = undefined;
      open();
    };
    open();
    return () => {
      clearTimeout(timer);
      close();
    };
  }, [key, format, version]);
  return log;
}

const textOf = (line: Line) => line.text;
const LAST_LINES = 8;

/** Those that the coordinators kept of a replica's last failure, which outlive its node; or else the end of its log. */
export function LastLines({ of, version }: { of: { namespace: string; replicaId: string }; version: number }) {
  const { error, gaps, ...live } = useLines({ ...of, tailLines: LAST_LINES }, textOf, version);
  const kept = new LogBuffer();
  kept.appendText(useApi("GetLastLines", of).data?.items[0]?.text ?? "");
  const { lines: saved } = kept.snapshot();
  const lines = (saved.length ? saved : live.lines).slice(-LAST_LINES).map((line) => line.slice(0, 500));
  if (!lines.length) return error ? <ErrorText error={error} /> : <Message text={gaps[0] ?? ""} />;
  return (
    <pre className="last-lines" role="log" aria-live="off" aria-label="Last lines">
      {lines.join("\n")}
    </pre>
  );
}

const RANGES: [string, string][] = [
  ["", "Newest lines"],
  ["1", "Last hour"],
  ["24", "Last day"],
  ["168", "Last week"],
  ["until", "Up to a time"],
];

export function MergedLogs({ of, name, toolbar }: { of: Request; name: string; toolbar?: ReactNode }) {
  const [range, setRange] = useParam("range");
  const [until, setUntil] = useParam("until");
  const [query, setQuery] = useParam("search");
  const [contains, setContains] = useState(query);
  const [nowMs, setNowMs] = useState(Date.now);
  useEffect(() => {
    const timer = setTimeout(() => setContains(query), TYPING_MS);
    return () => clearTimeout(timer);
  }, [query]);
  // The field has minutes, and the chosen one is included.
  const untilMs = range === "until" ? new Date(until).getTime() + 60_000 : 0;
  const log = useLines(
    {
      ...of,
      contains,
      sinceTimeMs: Number(range) > 0 ? String(Math.round(nowMs - Number(range) * HOUR_MS)) : undefined,
      untilTimeMs: untilMs ? String(untilMs) : undefined,
      follow: !untilMs,
      tailLines: LINES_MAX,
    },
    labelled,
  );
  const choose = (value: string) => {
    setNowMs(Date.now());
    setRange(value);
  };
  const controls = (
    <>
      {toolbar}
      <Select label="Time" value={range} options={RANGES} onChange={choose} />
      {range === "until" && (
        <input
          type="datetime-local"
          aria-label="Up to"
          value={until}
          onChange={({ target }) => setUntil(target.value)}
        />
      )}
    </>
  );
  const archive = useApi("GetLogArchive", {}, { everyMs: false }).data?.archive;
  return (
    <>
      <LogFrame log={log} name={name} toolbar={controls} search={[query, setQuery]}>
        {log.gaps.length > 0 && (
          <Notice tone="warn">
            {log.gaps.map((gap) => (
              <Message key={gap} text={gap} />
            ))}
          </Notice>
        )}
      </LogFrame>
      {archive && !archive.enabled && (
        <Message
          className="hint"
          text="Logs stay only on their nodes. To keep them: `cloudlessctl log-archive enable`"
        />
      )}
    </>
  );
}
