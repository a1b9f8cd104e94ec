// Lists that follow a watch. Components that ask for the same list share one stream and one copy.
import { useCallback, useSyncExternalStore } from "react";
import { ApiError, isRefusal } from "./client";
import { Store } from "./store";
import { follow } from "./streams";
import type { Input, Output, Rpc } from "./types";

export type ListWatch = { [Name in Rpc]: Output<Name> extends { synced: boolean } ? Name : never }[Rpc];
type Objects<T> = Extract<T[keyof T], object>;
export type Item<Name extends ListWatch> = Objects<Output<Name>>;

export interface LiveList<T> {
  /** Undefined until the current state has arrived. Unchanged items keep their identity. */
  data: T[] | undefined;
  error: ApiError | undefined;
}

interface Identified {
  id?: string;
  node?: { id?: string };
  metadata?: { namespace: string; name: string };
}

interface Change {
  revision: string;
  synced: boolean;
  deletedId?: string;
  deletedNamespace?: string;
  deletedName?: string;
}

const ITEMS_MAX = 100_000;
const LOADING: LiveList<never> = { data: undefined, error: undefined };
// Going from a list to an item and back does not load the list again.
const LINGER_MS = 10_000;

function keyOf({ id, node, metadata }: Identified): string {
  return metadata ? `${metadata.namespace}/${metadata.name}` : (id ?? node?.id ?? "");
}

class Watcher {
  readonly store = new Store<LiveList<Identified>>(LOADING);
  users = 0;
  linger: ReturnType<typeof setTimeout> | undefined;
  private items = new Map<string, Identified>();
  /** "0" until the current state is complete. */
  private revision = "0";
  private timer: ReturnType<typeof setTimeout> | undefined;
  private readonly close: () => void;

  constructor(rpc: ListWatch, input: object) {
    const resume = () => {
      // The page keeps showing the previous list until the new one is complete.
      if (this.revision === "0") this.items = new Map();
      return { ...input, fromRevision: this.revision };
    };
    this.close = follow<ListWatch, Change>(rpc, resume, {
      onMessages: (changes) => this.apply(changes),
      onEnd: (error) => {
        if (!error) return true;
        const resumed = this.revision !== "0";
        this.revision = "0";
        if (!resumed) this.store.set({ data: undefined, error });
        return resumed || !isRefusal(error);
      },
    });
  }

  stop(): void {
    clearTimeout(this.timer);
    this.close();
  }

  private apply(changes: Change[]): void {
    const wasComplete = this.revision !== "0";
    for (const change of changes) {
      const item: Identified | undefined = Object.values(change).find((value) => typeof value === "object");
      if (item) this.items.set(keyOf(item), item);
      else if (change.deletedId) this.items.delete(change.deletedId);
      else if (change.deletedName) this.items.delete(`${change.deletedNamespace}/${change.deletedName}`);
      if (change.synced || (this.revision !== "0" && change.revision !== "0")) this.revision = change.revision;
    }
    if (this.items.size > ITEMS_MAX) {
      this.stop();
      this.items.clear();
      const message = `the list has more than ${ITEMS_MAX} items`;
      this.store.set({ data: undefined, error: new ApiError({ message, remedy: "select one namespace" }) });
    } else if (!wasComplete) this.publish();
    // A longer list costs more to sort, so it is published less often.
    else this.timer ??= setTimeout(() => this.publish(), Math.min(100 + this.items.size / 10, 2000));
  }

  private publish(): void {
    clearTimeout(this.timer);
    this.timer = undefined;
    if (this.revision !== "0") this.store.set({ data: [...this.items.values()], error: undefined });
  }
}

const watchers = new Map<string, Watcher>();

function subscribe(key: string, listener: () => void): () => void {
  const [rpc, input]: [ListWatch, object] = JSON.parse(key);
  const watcher = watchers.get(key) ?? new Watcher(rpc, input);
  watchers.set(key, watcher);
  watcher.users++;
  clearTimeout(watcher.linger);
  const unsubscribe = watcher.store.subscribe(listener);
  return () => {
    unsubscribe();
    if (--watcher.users > 0) return;
    watcher.linger = setTimeout(() => {
      watcher.stop();
      if (watchers.get(key) === watcher) watchers.delete(key);
    }, LINGER_MS);
  };
}

/** Drops the lists of a session that has ended. */
export function forgetLiveLists(): void {
  for (const watcher of watchers.values()) watcher.stop();
  watchers.clear();
}

/** The current items of a watch, such as `useLive("WatchWorkloads", scope)`. With `input` null it stays loading. */
export function useLive<Name extends ListWatch>(rpc: Name, input: Input<Name> | null): LiveList<Item<Name>> {
  const key = input === null ? "" : JSON.stringify([rpc, input]);
  const listen = useCallback((listener: () => void) => (key ? subscribe(key, listener) : () => {}), [key]);
  return useSyncExternalStore(listen, () => watchers.get(key)?.store.get() ?? LOADING) as LiveList<Item<Name>>;
}
