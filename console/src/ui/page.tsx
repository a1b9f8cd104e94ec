import { ChevronRight, SearchX } from "lucide-react";
import { type KeyboardEvent, type ReactNode, useEffect, useId } from "react";
import { LinkButton } from "./button";
import { Link, useParam } from "./navigation";
import { Empty } from "./states";
import { ValuesProvider } from "./values";

interface PageProps {
  title: string;
  /** The pages above this one, as [label, href]. */
  crumbs?: [string, string][];
  /** Beside the title: the resource's state. */
  badge?: ReactNode;
  description?: ReactNode;
  actions?: ReactNode;
  children?: ReactNode;
}

/** Spaces its children evenly, and names the browser's tab. */
export function Page({ title, crumbs, badge, description, actions, children }: PageProps) {
  useEffect(() => {
    document.title = `${title} · Cloudless`;
  }, [title]);
  return (
    <div className="page">
      <header className="page-header">
        <div className="page-heading">
          {crumbs && (
            <nav className="crumbs" aria-label="Breadcrumb">
              {crumbs.map(([label, href]) => (
                <span key={href}>
                  <Link href={href}>{label}</Link>
                  <ChevronRight />
                </span>
              ))}
            </nav>
          )}
          <div className="row">
            <h1>{title}</h1>
            {badge}
          </div>
          {description && <div className="muted">{description}</div>}
        </div>
        {actions && <div className="row">{actions}</div>}
      </header>
      <ValuesProvider>{children}</ValuesProvider>
    </div>
  );
}

export function NotFound() {
  return (
    <Page title="Page not found">
      <Empty
        icon={SearchX}
        title="No page has this address"
        action={<LinkButton href="/">Go to the apps</LinkButton>}
      />
    </Page>
  );
}

interface CardProps {
  title?: ReactNode;
  actions?: ReactNode;
  /** No padding: for a table, a list or a diagram. */
  flush?: boolean;
  children: ReactNode;
}

export function Card({ title, actions, flush, children }: CardProps) {
  return (
    <section className="card">
      {(title || actions) && (
        <header className="card-header">
          <h2>{title}</h2>
          {actions && <div className="row">{actions}</div>}
        </header>
      )}
      <div className={flush ? "card-flush" : "card-body"}>{children}</div>
    </section>
  );
}

export interface Tab {
  /** In the URL. Default: the label in lower case. */
  id?: string;
  label: string;
  count?: number;
  /** Mounted only while the tab is selected. */
  content: ReactNode;
}

/** The selected tab is in the URL. Entries that are `false` are left out. */
export function Tabs({ tabs }: { tabs: (Tab | false | undefined)[] }) {
  const shown = tabs.filter((tab) => !!tab).map((tab) => ({ id: tab.label.toLowerCase(), ...tab }));
  const [id, select] = useParam("tab", shown[0]?.id);
  const selected = shown.find((tab) => tab.id === id) ?? shown[0];
  const prefix = useId();
  const selectedId = prefix + selected?.id;
  const layout = shown.map((tab) => `${tab.id}${tab.count === undefined}`).join();
  // On a phone, the tab that the URL selects may be beyond the edge. Tabs and counts that arrive later move it.
  useEffect(() => {
    const tab = document.getElementById(selectedId);
    const list = tab?.parentElement;
    if (tab && list) list.scrollLeft = tab.offsetLeft - list.offsetLeft - (list.clientWidth - tab.offsetWidth) / 2;
  }, [selectedId, layout]);
  const onKeyDown = (event: KeyboardEvent, index: number) => {
    const to = { ArrowLeft: index - 1, ArrowRight: (index + 1) % shown.length, Home: 0, End: -1 }[event.key];
    const tab = to === undefined ? undefined : shown.at(to);
    if (!tab) return;
    event.preventDefault();
    document.getElementById(prefix + tab.id)?.focus();
  };
  return (
    <div className="stack">
      <div className="tabs" role="tablist">
        {shown.map((tab, index) => (
          <button
            key={tab.id}
            id={prefix + tab.id}
            type="button"
            role="tab"
            aria-selected={tab === selected}
            tabIndex={tab === selected ? 0 : -1}
            onClick={() => select(tab.id)}
            onKeyDown={(event) => onKeyDown(event, index)}
          >
            {tab.label}
            {tab.count !== undefined && <span className="count">{tab.count}</span>}
          </button>
        ))}
      </div>
      <div key={selected?.id} className="stack" role="tabpanel" aria-labelledby={prefix + selected?.id}>
        {selected?.content}
      </div>
    </div>
  );
}
