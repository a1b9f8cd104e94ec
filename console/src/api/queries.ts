// Reads and writes as hooks.
import { keepPreviousData, QueryClient, useMutation, useQuery } from "@tanstack/react-query";
import { toast, toastError } from "@/ui/toast";
import { backoffMs, call, isRefusal, isRetryable } from "./client";
import type { Input, Output, Rpc } from "./types";

export const queryClient = new QueryClient({
  defaultOptions: {
    // The server may be on loopback, where the browser's online state means nothing.
    queries: { retry: (_, error) => isRetryable(error), retryDelay: backoffMs, gcTime: 30_000, networkMode: "always" },
    mutations: { gcTime: 0, networkMode: "always" },
  },
});

interface ReadOptions {
  /** How often to read again while the tab is visible. Default 5000; false: never. */
  everyMs?: number | false;
  /** Show the answer to the previous input while the next one loads. */
  keepPrevious?: boolean;
}

/** Reads with an RPC and keeps the answer fresh. With `input` null it stays loading. */
export function useApi<Name extends Rpc>(rpc: Name, input: Input<Name> | null, options: ReadOptions = {}) {
  return useQuery<Output<Name>>({
    queryKey: [rpc, input],
    queryFn: ({ signal }) => call(rpc, input as Input<Name>, signal),
    enabled: input !== null,
    refetchInterval: ({ state }) => !isRefusal(state.error) && (options.everyMs ?? 5000),
    placeholderData: options.keepPrevious ? keepPreviousData : undefined,
  });
}

const PAGES_MAX = 100;

/** Reads all pages of a list that has no watch: `useList("ListUsers", {}, (page) => page.users)`. */
export function useList<Name extends Rpc, T>(rpc: Name, input: Input<Name>, items: (page: Output<Name>) => T[]) {
  return useQuery<T[]>({
    queryKey: [rpc, input, "all pages"],
    async queryFn({ signal }) {
      const all: T[] = [];
      let pageToken: string | undefined;
      for (let pages = 0; pages < PAGES_MAX; pages++) {
        const page = await call(rpc, { ...(input as object), pageToken } as Input<Name>, signal);
        all.push(...items(page));
        pageToken = (page as { nextPageToken?: string }).nextPageToken;
        if (!pageToken) return all;
      }
      throw new Error(`the list has more than ${PAGES_MAX} pages; narrow it with a namespace or a filter`);
    },
    // A long list is read less often.
    refetchInterval: ({ state }) => !isRefusal(state.error) && Math.max(5000, (state.data?.length ?? 0) * 10),
  });
}

interface WriteOptions<Result> {
  /** The toast after a success. */
  done?: string;
  /** The caller shows `error` itself, as a dialog does; otherwise it becomes a toast. */
  inlineError?: boolean;
  onSuccess?(result: Result): void;
}

/** A write. After it, all reads on the page are repeated. */
export function useAction<Name extends Rpc>(rpc: Name, options: WriteOptions<Output<Name>> = {}) {
  return useMutation<Output<Name>, Error, Input<Name>>({
    mutationFn: (input) => call(rpc, input),
    onSuccess(result) {
      refresh();
      if (options.done) toast(options.done);
      options.onSuccess?.(result);
    },
    onError: options.inlineError ? undefined : (error) => toastError(error),
  });
}

export function refresh(): void {
  void queryClient.invalidateQueries({ predicate: ({ queryKey }) => queryKey[0] !== "session" });
}
