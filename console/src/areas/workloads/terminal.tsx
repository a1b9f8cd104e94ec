// One command in a replica, on xterm.js.
import "@xterm/xterm/css/xterm.css";
import { FitAddon } from "@xterm/addon-fit";
import { Terminal as Xterm } from "@xterm/xterm";
import { useEffect, useEffectEvent, useRef, useState } from "react";
import { ApiError, csrfToken, socketUrl } from "@/api";
import type { ErrorBody } from "@/api/client";
import { ErrorNotice } from "@/ui";

interface Start {
  namespace: string;
  replicaId: string;
  container: string;
  command: string[];
}

interface End {
  exitCode?: number;
  error?: ErrorBody;
}

// A browser's WebSocket has no flow control, so output that the terminal cannot keep up with is skipped.
const BACKLOG_BYTES_MAX = 4 << 20;
const INPUT_FRAME_BYTES = 16 << 10;
const LOST = { message: "the connection to the terminal was lost", remedy: "connect again to start a new command" };

/** Returns the function that ends the command. */
function run(element: HTMLElement, start: Start, onReady: () => void, onEnd: (end: End) => void): () => void {
  const { fontFamily, backgroundColor, color } = getComputedStyle(element);
  const xterm = new Xterm({
    fontFamily,
    fontSize: 13,
    scrollback: 5000,
    minimumContrastRatio: 4.5,
    theme: { background: backgroundColor, foreground: color },
    // A program's output must not be able to send the user elsewhere.
    linkHandler: { activate: () => {} },
  });
  const fit = new FitAddon();
  xterm.loadAddon(fit);
  xterm.open(element);
  fit.fit();
  xterm.attachCustomKeyEventHandler((event) => !(event.key === "Tab" && event.shiftKey));
  const observer = new ResizeObserver(() => fit.fit());
  observer.observe(element);

  const socket = new WebSocket(socketUrl("/console/terminal"));
  socket.binaryType = "arraybuffer";
  const send = (frame: string | Uint8Array<ArrayBuffer>) => socket.readyState === WebSocket.OPEN && socket.send(frame);
  const size = () => ({ columns: xterm.cols, rows: xterm.rows });
  const finish = (end: End) => {
    socket.onclose = null;
    xterm.options.disableStdin = true;
    onEnd(end);
  };
  let backlog = 0;
  let skipping = false;
  const write = (bytes: Uint8Array) => {
    if (!skipping && backlog > BACKLOG_BYTES_MAX) xterm.write("\r\n[output skipped]\r\n");
    skipping = backlog > (skipping ? BACKLOG_BYTES_MAX / 2 : BACKLOG_BYTES_MAX);
    if (skipping) return;
    backlog += bytes.length;
    xterm.write(bytes, () => {
      backlog -= bytes.length;
    });
  };
  socket.onopen = () => send(JSON.stringify({ csrfToken: csrfToken.get(), ...start, ...size() }));
  socket.onclose = () => finish({ error: LOST });
  socket.onmessage = ({ data }) => {
    if (typeof data !== "string") return write(new Uint8Array(data));
    const frame: End & { ready?: boolean } = JSON.parse(data);
    if (frame.error || frame.exitCode !== undefined) finish(frame);
    else if (frame.ready) {
      onReady();
      xterm.focus();
    }
  };
  xterm.onResize(() => send(JSON.stringify(size())));
  xterm.onData((text) => {
    const bytes = new TextEncoder().encode(text);
    for (let at = 0; at < bytes.length; at += INPUT_FRAME_BYTES) send(bytes.slice(at, at + INPUT_FRAME_BYTES));
  });
  xterm.onBinary((text) => send(Uint8Array.from(text, (character) => character.charCodeAt(0))));
  return () => {
    socket.onclose = null;
    socket.close();
    observer.disconnect();
    xterm.dispose();
  };
}

export default function Terminal({ start, onEnd }: { start: Start; onEnd(): void }) {
  const element = useRef<HTMLDivElement>(null);
  const [ready, setReady] = useState(false);
  const [end, setEnd] = useState<End>();
  const ended = useEffectEvent((result: End) => {
    setEnd(result);
    onEnd();
  });
  const [first] = useState(start);
  useEffect(() => (element.current ? run(element.current, first, () => setReady(true), ended) : undefined), [first]);
  const live = ready ? "Connected. Shift+Tab leaves the terminal." : "Connecting…";
  return (
    <div className="terminal-view">
      <ErrorNotice error={end?.error && new ApiError(end.error)} />
      <div className="terminal-frame">
        <div ref={element} />
      </div>
      <p className="hint" role="status">
        {!end ? live : end.error ? "Not connected." : `The command exited with status ${end.exitCode}.`}
      </p>
    </div>
  );
}
