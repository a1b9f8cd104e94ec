// The data layer: a typed client for the public API, and hooks on top of it.
export { ApiError, call, csrfToken, request, withQuery } from "./client";
export { type LiveList, useLive } from "./live";
export { refresh, useAction, useApi, useList } from "./queries";
export * from "./session";
export { follow, socketUrl } from "./streams";
export type { Input, Output, Rpc, Schema } from "./types";
