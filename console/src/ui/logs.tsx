// A live log. It follows the end until the reader scrolls away, and then holds still.
import "./logs.css";
import { ArrowDownToLine, Download, Pause } from "lucide-react";
import { memo, type ReactNode, type UIEvent, useEffect, useLayoutEffect, useMemo, useRef, useState } from "react";
import { type ApiError, backoffMs, isRetryable } from "@/api/client";
import { openStream } from "@/api/streams";
import type { Input } from "@/api/types";
import { Button, IconButton } from "./button";
import { Badge, type Tone } from "./display";
import { saveText } from "./download";
import { Checkbox, SearchInput } from "./form";
import { formatBytes, plural } from "./format";
import { LogBuffer, type LogLines } from "./log-buffer";
import { Empty, ErrorNotice, ErrorState, Loading } from "./states";

type LogRpc = "Logs" | "GetStepLogs";

interface Chunk {
  data?: string;
  position?: string;
  missedBytes?: string;
  note?: string;
}

export interface Log extends LogLines {
  state: "opening" | "open" | "retrying" | "ended";
  error?: ApiError;
}

export const OPENING: Log = { lines: [], dropped: 0, state: "opening" };
export const PUBLISH_MS = 150;
// A stream of an empty log may send nothing.
const QUIET_MS = 1500;

/** Reconnects without the page's banner: usually only the replica's node is away. */
function useLog(rpc: LogRpc, input: object): Log {
  const [log, setLog] = useState(OPENING);
  const key = JSON.stringify(input);
  useEffect(() => {
    let buffer = new LogBuffer();
    let position = 0;
    let failures = 0;
    let pending: ReturnType<typeof setTimeout> | undefined;
    let timer: ReturnType<typeof setTimeout> | undefined;
    let close = () => {};
    const publish = (state: Log["state"], error?: ApiError) => {
      clearTimeout(pending);
      pending = undefined;
      setLog({ ...buffer.snapshot(), state, error });
    };
    const open = () => {
      let startsOver = !position;
      if (!failures) timer = setTimeout(() => publish("open"), QUIET_MS);
      const request = { ...JSON.parse(key), fromPosition: position || undefined };
      close = openStream<LogRpc, Chunk>(rpc, request, {
        onMessages(chunks) {
          clearTimeout(timer);
          if (startsOver) buffer = new LogBuffer();
          startsOver = false;
          failures = 0;
          for (const { data, position: next, missedBytes, note } of chunks) {
            if (Number(missedBytes)) buffer.appendText(`\n[${formatBytes(missedBytes)} are no longer kept]\n`);
            if (note) buffer.appendText(`[${note}]\n`);
            buffer.append(data ?? "");
            if (rpc === "Logs") position = Number(next ?? 0);
          }
          pending ??= setTimeout(() => publish("open"), PUBLISH_MS);
        },
        onEnd(error) {
          clearTimeout(timer);
          publish(isRetryable(error) ? "retrying" : "ended", error);
          if (isRetryable(error)) timer = setTimeout(open, backoffMs(failures++));
        },
      });
    };
    setLog(OPENING);
    open();
    return () => {
      clearTimeout(timer);
      clearTimeout(pending);
      close();
    };
  }, [rpc, key]);
  return log;
}

const BLOCK_LINES = 100;

/** Blocks start at fixed line numbers, so new output changes only the first and the last. */
function blocksOf({ lines, dropped }: LogLines): [key: number, text: string][] {
  const blocks: [number, string][] = [];
  for (let start = -(dropped % BLOCK_LINES); start < lines.length; start += BLOCK_LINES) {
    blocks.push([dropped + start, `${lines.slice(Math.max(start, 0), start + BLOCK_LINES).join("\n")}\n`]);
  }
  return blocks;
}

const STATES: Record<Log["state"], [Tone, string]> = {
  opening: ["neutral", "Opening"],
  open: ["ok", "Live"],
  retrying: ["warn", "Reconnecting"],
  ended: ["neutral", "Ended"],
};

interface LogViewProps<Name extends LogRpc> {
  rpc: Name;
  input: Input<Name>;
  /** Names the region, and the saved file. */
  name: string;
  /** More controls, before the filter. */
  toolbar?: ReactNode;
}

export function LogView<Name extends LogRpc>({ rpc, input, name, toolbar }: LogViewProps<Name>) {
  return <LogFrame log={useLog(rpc, input as object)} name={name} toolbar={toolbar} />;
}

/** Ends the time and the source with which each line of a merged log begins. */
export const PREFIX_END = " │ ";

const Prefixed = memo(({ text }: { text: string }) =>
  text.split(/(?<=\n)/).map((line, index) => {
    const end = line.indexOf(PREFIX_END);
    return end < 0
      ? line
      : [<i key={index}>{line.slice(0, end + PREFIX_END.length)}</i>, line.slice(end + PREFIX_END.length)];
  }),
);

interface LogFrameProps extends Pick<LogViewProps<LogRpc>, "name" | "toolbar"> {
  log: Log;
  /** For a merged log, which the server searches. */
  search?: [string, (query: string) => void];
  children?: ReactNode;
}

export function LogFrame({ log, name, toolbar, search, children }: LogFrameProps) {
  const [held, setHeld] = useState<LogLines>();
  const filter = useState("");
  const [query, setQuery] = search ?? filter;
  const word = filter[0].toLowerCase();
  const [wrap, setWrap] = useState(true);
  const scroller = useRef<HTMLPreElement>(null);
  const lastTop = useRef(0);
  if (held && log.state === "opening") setHeld(undefined);

  const source = held ?? log;
  const shown = useMemo(() => {
    return word ? { lines: source.lines.filter((line) => line.toLowerCase().includes(word)), dropped: 0 } : source;
  }, [source, word]);
  const blocks = useMemo(() => blocksOf(shown), [shown]);

  useLayoutEffect(() => {
    if (held || !scroller.current) return;
    // Its end stays in view, however much is above it.
    const top = Math.round(scroller.current.getBoundingClientRect().top + scrollY);
    scroller.current.style.setProperty("--top", `${top}px`);
    scroller.current.scrollTop = scroller.current.scrollHeight;
    lastTop.current = scroller.current.scrollTop;
  });
  const onScroll = ({ currentTarget: { scrollTop, scrollHeight, clientHeight } }: UIEvent) => {
    const atEnd = scrollHeight - scrollTop - clientHeight < 8;
    if (atEnd && scrollTop > lastTop.current) setHeld(undefined);
    else if (!atEnd && scrollTop < lastTop.current) setHeld(source);
    lastTop.current = scrollTop;
  };

  const save = () => saveText(`${name}.log`, `${shown.lines.join("\n")}\n`, "text/plain");
  const renderContent = () => {
    if (log.state === "opening") return <Loading />;
    if (!source.lines.length)
      return log.error ? (
        <ErrorState error={log.error} />
      ) : (
        <Empty title={search?.[0] ? "No lines match the search" : "No output"} />
      );
    if (!shown.lines.length) return <Empty title="No lines match the filter" />;
    return (
      <pre
        ref={scroller}
        role="log"
        aria-live="off"
        aria-label={`Log of ${name}`}
        // biome-ignore lint/a11y/noNoninteractiveTabindex: it scrolls, so the keyboard must reach it
        tabIndex={0}
        className={wrap ? "log-wrap" : undefined}
        onScroll={onScroll}
      >
        {blocks.map(([key, text]) => (
          <span key={key}>{search ? <Prefixed text={text} /> : text}</span>
        ))}
      </pre>
    );
  };

  const [tone, state]: [Tone, string] = held && log.state === "open" ? ["info", "Paused"] : STATES[log.state];
  return (
    <div className="log">
      <div className="toolbar">
        {toolbar}
        <SearchInput label={search ? "Search lines" : "Filter lines"} value={query} onChange={setQuery} />
        <Checkbox label="Wrap" checked={wrap} onChange={setWrap} />
      </div>
      {children}
      {source.lines.length > 0 && <ErrorNotice error={log.error} />}
      <div className="log-frame">
        <div className="log-status">
          <Badge tone={tone}>{state}</Badge>
          <span className="hint grow truncate">
            {plural(shown.lines.length, "line")}
            {source.dropped > 0 && "; older ones were dropped"}
          </span>
          {(held || log.state !== "ended") && (
            <Button
              variant="ghost"
              small
              icon={held ? ArrowDownToLine : Pause}
              onClick={() => setHeld(held ? undefined : log)}
            >
              {held ? "Follow" : "Pause"}
            </Button>
          )}
          <IconButton icon={Download} label="Save these lines" onClick={save} />
        </div>
        {renderContent()}
      </div>
    </div>
  );
}
