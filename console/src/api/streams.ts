// Streaming RPCs, multiplexed over one WebSocket per tab.
import {
  ApiError,
  backoffMs,
  csrfToken,
  type ErrorBody,
  isRetryable,
  networkError,
  resolve,
  setCsrfToken,
  withQuery,
} from "./client";
import { Store } from "./store";
import type { Input, Output, Rpc } from "./types";

interface Frame {
  ready?: boolean;
  id?: number;
  messages?: unknown[];
  end?: boolean;
  error?: ErrorBody;
}

// The server sends a frame every 10 s.
const SILENCE_MS_MAX = 35_000;

const streams = new Map<number, StreamHandlers<unknown> & { url: string }>();
let socket: WebSocket | undefined;
let ready = false;
let nextId = 1;

export function socketUrl(path: string): string {
  return location.origin.replace(/^http/, "ws") + path;
}

function connect(): void {
  const current = new WebSocket(socketUrl("/console/streams"));
  const token = csrfToken.get();
  const drop = (error: ApiError) => {
    if (socket !== current) return;
    clearTimeout(watchdog);
    unsubscribe();
    current.close();
    socket = undefined;
    ready = false;
    const ended = [...streams.values()];
    streams.clear();
    for (const stream of ended) stream.onEnd(error);
  };
  const lose = () => drop(networkError());
  const unsubscribe = csrfToken.subscribe(() => csrfToken.get() !== token && lose());
  let watchdog = setTimeout(lose, SILENCE_MS_MAX);
  socket = current;
  current.onopen = () => current.send(JSON.stringify({ csrfToken: token }));
  current.onclose = lose;
  current.onmessage = ({ data }) => {
    clearTimeout(watchdog);
    watchdog = setTimeout(lose, SILENCE_MS_MAX);
    const frame: Frame = JSON.parse(data);
    const error = frame.error && new ApiError(frame.error);
    if (frame.id !== undefined) {
      const stream = streams.get(frame.id);
      if (frame.messages) stream?.onMessages(frame.messages);
      if (frame.end && streams.delete(frame.id)) stream?.onEnd(error);
    } else if (error) {
      drop(error);
      if (error.code === "unauthenticated") setCsrfToken("");
    } else if (frame.ready) {
      ready = true;
      for (const [id, { url }] of streams) current.send(JSON.stringify({ id, open: url }));
    }
  };
}

export interface StreamHandlers<Message> {
  onMessages(messages: Message[]): void;
  /** `error` is absent if the stream is complete. Not called after closing. */
  onEnd(error?: ApiError): void;
}

/** Opens a stream once. Returns the function that closes it. */
export function openStream<Name extends Rpc, Message = Output<Name>>(
  rpc: Name,
  input: Input<Name>,
  handlers: StreamHandlers<Message>,
): () => void {
  const { path, rest } = resolve(rpc, input);
  const id = nextId++;
  const url = withQuery(path, rest);
  streams.set(id, { url, ...handlers });
  if (!socket) connect();
  else if (ready) socket.send(JSON.stringify({ id, open: url }));
  return () => {
    if (streams.delete(id) && ready) socket?.send(JSON.stringify({ id, close: true }));
  };
}

/** The number of streams that are waiting to reconnect. */
export const interruptedStreams = new Store(0);

// A resumed watch may have nothing to send, so a stream that stays open this long counts as recovered.
const SETTLE_MS = 3000;

export interface FollowHandlers<Message> {
  onMessages(messages: Message[]): void;
  /** The stream is complete, or failed with an error that a retry cannot fix. Return true to open it again. */
  onEnd?(error?: ApiError): boolean | undefined;
}

/** Keeps a stream open across failures. `input` is called for each attempt, so it can resume from a position. */
export function follow<Name extends Rpc, Message = Output<Name>>(
  rpc: Name,
  input: () => Input<Name>,
  handlers: FollowHandlers<Message>,
): () => void {
  let failures = 0;
  let interrupted = false;
  let timer: ReturnType<typeof setTimeout> | undefined;
  let close = () => {};
  const mark = (now: boolean) => {
    if (now !== interrupted) interruptedStreams.set(interruptedStreams.get() + (now ? 1 : -1));
    interrupted = now;
  };
  const settle = () => {
    if (!ready) timer = setTimeout(settle, SETTLE_MS);
    else {
      failures = 0;
      mark(false);
    }
  };
  const open = () => {
    timer = setTimeout(settle, SETTLE_MS);
    close = openStream<Name, Message>(rpc, input(), {
      onMessages(messages) {
        mark(false);
        handlers.onMessages(messages);
      },
      onEnd(error) {
        clearTimeout(timer);
        mark(isRetryable(error));
        if (interrupted || handlers.onEnd?.(error)) timer = setTimeout(open, backoffMs(failures++));
      },
    });
  };
  open();
  return () => {
    clearTimeout(timer);
    close();
    mark(false);
  };
}
