// Unary calls to the public API, and requests to the console's own server.
import { routes } from "./generated/routes";
import { Store } from "./store";
import type { Input, Output, Rpc } from "./types";

export interface ErrorBody {
  code?: string;
  reason?: string;
  message?: string;
  remedy?: string;
}

const RETRYABLE = new Set(["network", "unavailable", "deadline_exceeded"]);

export class ApiError extends Error {
  readonly code: string;
  readonly reason: string;
  readonly remedy: string;

  constructor(body: ErrorBody) {
    super(body.message || "the request failed");
    this.code = body.code ?? "internal";
    this.reason = body.reason ?? "";
    this.remedy = body.remedy ?? "";
  }
}

export function isRetryable(error: unknown): boolean {
  return error instanceof ApiError && RETRYABLE.has(error.code);
}

/** Repeating such a call only adds denials to the audit log. */
export function isRefusal(error: unknown): boolean {
  return error instanceof ApiError && ["permission_denied", "invalid_argument"].includes(error.code);
}

export function networkError(): ApiError {
  const remedy = "check your connection, and that the coordinator or `cloudlessctl console` is running";
  return new ApiError({ code: "network", message: "cannot reach the console's server", remedy });
}

const CSRF_KEY = "cloudless.csrf";

/** The page's half of the session. Empty: logged out. Tabs share it. */
export const csrfToken = new Store(localStorage.getItem(CSRF_KEY) ?? "");
addEventListener("storage", () => csrfToken.set(localStorage.getItem(CSRF_KEY) ?? ""));

export function setCsrfToken(token: string): void {
  localStorage.setItem(CSRF_KEY, token);
  csrfToken.set(token);
}

export type Query = Record<string, unknown>;

export function withQuery(path: string, query: Query = {}): string {
  const search = new URLSearchParams();
  for (const [name, value] of Object.entries(query)) {
    for (const item of [value].flat()) {
      if (item !== undefined && item !== null && item !== "") search.append(name, String(item));
    }
  }
  return search.size ? `${path}?${search}` : path;
}

/** What the planner found in the latest write that had findings. */
export const findings = new Store<string[]>([]);

interface RequestOptions {
  query?: Query;
  body?: unknown;
  headers?: Record<string, string>;
  signal?: AbortSignal;
}

/** Sends JSON with the session and returns the JSON of a successful response. Throws ApiError. */
export async function request<T>(verb: string, path: string, options: RequestOptions = {}): Promise<T> {
  const { query, body, signal } = options;
  const broken = (error: unknown) => {
    throw signal?.aborted ? error : networkError();
  };
  const token = csrfToken.get();
  const headers: Record<string, string> = { ...options.headers, "X-Cloudless-CSRF": token };
  if (body !== undefined) headers["Content-Type"] = "application/json";
  const init = { method: verb, headers, signal, body: JSON.stringify(body) };
  const response = await fetch(withQuery(path, query), init).catch(broken);
  const found = response.headers.get("Cloudless-Findings");
  if (found) findings.set(JSON.parse(found));
  if (response.ok) return response.json().catch(broken);
  // A late answer to an earlier session must not end the current one.
  if (response.status === 401 && token && token === csrfToken.get()) setCsrfToken("");
  const answer: { error?: ErrorBody } = await response.json().catch(() => ({}));
  const message = `the server answered with status ${response.status}`;
  throw new ApiError(answer.error ?? { code: response.status > 501 ? "unavailable" : "internal", message });
}

/** The verb and path of an RPC, and the fields of `input` that the path does not hold. */
export function resolve<Name extends Rpc>(rpc: Name, input: Input<Name>) {
  const [verb = "", template = ""] = routes[rpc].split(" ");
  const rest: Query = { ...(input as Query) };
  const path = template.replace(/\{(\w+)\}/g, (_, name: string) => {
    const value = encodeURIComponent(String(rest[name]));
    delete rest[name];
    return value;
  });
  return { verb, path, rest };
}

export function backoffMs(failures: number): number {
  return Math.min(250 * 2 ** failures, 5000) * (0.75 + Math.random() / 2);
}

const WRITE_ATTEMPTS = 6;

/** Calls an RPC. A write is retried under one idempotency key, so that it survives a change of leader. */
export async function call<Name extends Rpc>(rpc: Name, input: Input<Name>, signal?: AbortSignal) {
  const { verb, path, rest } = resolve(rpc, input);
  if (verb === "GET") return request<Output<Name>>(verb, path, { query: rest, signal });
  const payload = verb === "DELETE" ? { query: rest } : { body: rest };
  const headers: Record<string, string> = { "Idempotency-Key": crypto.randomUUID() };
  const startedMs = performance.now();
  for (let attempt = 1; ; attempt++) {
    try {
      return await request<Output<Name>>(verb, path, { ...payload, headers, signal });
    } catch (error) {
      if (attempt === WRITE_ATTEMPTS || !isRetryable(error)) throw error;
    }
    await new Promise((done) => setTimeout(done, backoffMs(attempt)));
    headers["Cloudless-Request-Age"] = String(Math.ceil(performance.now() - startedMs));
  }
}
