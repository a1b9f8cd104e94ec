// Edits that are not applied yet. They may hold secrets, so they live in memory: they outlast navigation, not the tab.
import { csrfToken } from "@/api";
import { Store, useStore } from "@/api/store";

const drafts = new Store<Record<string, unknown>>({});

csrfToken.subscribe(() => csrfToken.get() || drafts.set({}));
addEventListener("beforeunload", (event) => Object.keys(drafts.get()).length && event.preventDefault());

/** Setting undefined discards the draft. */
export function useDraft<T>(key: string): [T | undefined, (draft: T | undefined) => void] {
  const set = (draft: T | undefined) => {
    const { [key]: _, ...others } = drafts.get();
    drafts.set(draft === undefined ? others : { ...others, [key]: draft });
  };
  return [useStore(drafts)[key] as T | undefined, set];
}
