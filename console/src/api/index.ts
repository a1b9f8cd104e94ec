// The data layer: a typed client for the public API, and hooks on top of it.
export { ApiError, call, csrfToken, isRetryable, request, send, withQuery } from "./client";
export { type Item, type LiveList, useLive } from "./live";
export { refresh, useAction, useApi, useList } from "./queries";
export {
  Can,
  type Permission,
  useCan,
  useNamespace,
  useNamespaces,
  useOnlyTasks,
  usePermissions,
  useSession,
} from "./session";
export { follow, openStream, socketUrl } from "./streams";
export type { DeepPartial, Input, Output, Rpc, Schema } from "./types";
