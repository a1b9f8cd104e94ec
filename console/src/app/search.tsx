// Finds pages and resources in all namespaces. It reads the lists when it opens, and matches in the browser.
import "./search.css";
import { useQueries } from "@tanstack/react-query";
import { Search as SearchIcon, X } from "lucide-react";
import { type KeyboardEvent, useEffect, useId, useState } from "react";
import { IconButton } from "@/ui/button";
import { useModal } from "@/ui/dialog";
import { formatCount } from "@/ui/format";
import { navigate, useParam } from "@/ui/navigation";
import { type Found, KINDS, type Kind } from "./catalog";
import { SECTIONS, useAllows } from "./sections";

type Hit = Found & { noun: string };

const PER_KIND_MAX = 1000;
const HITS_MAX = 40;

/** Those that contain every word: exact names first, then names that begin with the query, then by kind. */
function matching(all: Hit[], query: string): Hit[] {
  const words = query.toLowerCase().split(/\s+/).filter(Boolean);
  const rank = ({ name }: Hit) => {
    const lower = name.toLowerCase();
    const tests = [(w: string) => lower === w, (w: string) => lower.startsWith(w), (w: string) => lower.includes(w)];
    return tests.filter((test) => !words.some(test)).length;
  };
  return all
    .filter(({ noun, namespace, name, detail = "" }) => {
      const text = `${noun} ${namespace}/${name} ${detail}`.toLowerCase();
      return words.every((word) => text.includes(word));
    })
    .sort((a, b) => rank(a) - rank(b));
}

function useEverything() {
  const allows = useAllows();
  const kinds = Object.entries<Kind>(KINDS).filter(([, kind]) => allows(kind));
  const answers = useQueries({
    queries: kinds.map(([name, { list }]) => ({
      queryKey: ["search", name],
      queryFn: ({ signal }: { signal: AbortSignal }) => list(PER_KIND_MAX, signal),
    })),
  });
  const pages: Hit[] = SECTIONS.flatMap((section) =>
    section.pages.filter(allows).map(({ label, href }) => ({ noun: "Page", name: label, namespace: "", href })),
  );
  const lists = kinds.map(([plural, { noun }], index) => ({
    plural,
    noun,
    data: answers[index]?.data,
    error: answers[index]?.error,
  }));
  const resources = lists.flatMap(({ noun, data }) => data?.found.map((each) => ({ ...each, noun })) ?? []);
  const named = (test: (list: (typeof lists)[number]) => unknown) =>
    lists.flatMap((list) => (test(list) ? list.plural : [])).join(", ");
  const [cut, failed] = [named(({ data }) => data?.more), named(({ error }) => error)];
  const notes = [
    cut && `Only the first ${formatCount(PER_KIND_MAX)} were searched of: ${cut}.`,
    failed && `Could not search: ${failed}.`,
  ];
  return { pages, resources, loading: answers.some(({ isPending }) => isPending), note: notes.join(" ").trim() };
}

export function Search({ onClose }: { onClose(): void }) {
  const [query, setQuery] = useState("");
  const [position, setPosition] = useState(0);
  const [selected] = useParam("ns");
  const { pages, resources, loading, note } = useEverything();
  const all = query.trim() ? matching([...pages, ...resources], query) : pages;
  const hits = all.slice(0, HITS_MAX);
  const active = Math.min(position, hits.length - 1);
  const id = useId();
  useEffect(() => {
    document.getElementById(id + active)?.scrollIntoView({ block: "nearest" });
  }, [id, active]);
  const open = ({ href, namespace }: Hit) => {
    const url = new URL(href, location.href);
    // A list would hide a resource of another namespace than the selected one.
    if (selected && namespace) url.searchParams.set("ns", namespace);
    onClose();
    navigate(url.href);
  };
  const onKeyDown = (event: KeyboardEvent) => {
    const to = { ArrowDown: active + 1, ArrowUp: active - 1 + hits.length }[event.key];
    const hit = hits[active];
    if (!hit || (to === undefined && event.key !== "Enter")) return;
    event.preventDefault();
    if (to === undefined) open(hit);
    else setPosition(to % hits.length);
  };
  const status = loading ? "Searching…" : !hits.length ? "Nothing matches." : "";
  const more = all.length > hits.length ? `${formatCount(all.length - hits.length)} more match.` : "";
  return (
    // biome-ignore lint/a11y/useKeyWithClickEvents: Escape closes it
    <dialog
      ref={useModal()}
      className="dialog finder"
      aria-label="Search"
      onClose={onClose}
      onClick={({ target, currentTarget }) => target === currentTarget && onClose()}
    >
      <div className="finder-input">
        <SearchIcon className="muted" />
        <input
          role="combobox"
          aria-label="Search"
          aria-expanded={hits.length > 0}
          aria-controls={id}
          aria-activedescendant={hits.length ? id + active : undefined}
          placeholder="Apps, nodes, volumes, hosts, pages…"
          autoCapitalize="off"
          autoComplete="off"
          spellCheck={false}
          maxLength={200}
          value={query}
          onKeyDown={onKeyDown}
          onChange={(event) => {
            setQuery(event.target.value);
            setPosition(0);
          }}
        />
        <IconButton icon={X} label="Close" onClick={onClose} />
      </div>
      <div id={id} className="finder-hits" role="listbox" aria-label="Results" hidden={!hits.length}>
        {hits.map((hit, index) => (
          // biome-ignore lint/a11y/useKeyWithClickEvents: the input handles the keys
          <div
            key={`${hit.href} ${hit.namespace}`}
            id={id + index}
            role="option"
            tabIndex={-1}
            aria-selected={index === active}
            onPointerMove={() => setPosition(index)}
            onClick={() => open(hit)}
          >
            <span className="row-link truncate">{hit.name}</span>
            <span className="grow hint truncate">{[hit.namespace, hit.detail].filter(Boolean).join(" · ")}</span>
            <span className="hint finder-kind">{hit.noun}</span>
          </div>
        ))}
      </div>
      <p className="hint finder-status" role="status">
        {[status, more, note].join(" ").trim()}
      </p>
    </dialog>
  );
}
