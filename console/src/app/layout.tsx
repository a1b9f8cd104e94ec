import { Menu, Search as SearchIcon, X } from "lucide-react";
import { Component, type ReactNode, Suspense, useEffect, useRef, useState } from "react";
import { useLocation } from "wouter";
import { TASK_ROLE_SEGMENTS, useOnlyTasks } from "@/api/session";
import { Button } from "@/ui/button";
import { useModal } from "@/ui/dialog";
import { navigate } from "@/ui/navigation";
import { NotFound } from "@/ui/page";
import { ErrorState, Loading } from "@/ui/states";
import { AREAS } from "./areas";
import { ConnectionBanner } from "./connection";
import { Search } from "./search";
import { Brand, NamespaceSelect, SectionLinks, Sidebar } from "./sidebar";

/** Keeps the navigation usable when a page throws, or when its chunk is gone after an upgrade. */
class Boundary extends Component<{ children: ReactNode }, { error?: unknown }> {
  override state: { error?: unknown } = {};

  static getDerivedStateFromError(error: unknown) {
    return { error };
  }

  override render() {
    if (!this.state.error) return this.props.children;
    return <ErrorState error={this.state.error} action={<Button onClick={() => location.reload()}>Reload</Button>} />;
  }
}

function Drawer({ onClose }: { onClose(): void }) {
  return (
    // biome-ignore lint/a11y/useKeyWithClickEvents: Escape closes it, and Enter on a link is a click
    <dialog
      ref={useModal()}
      className="drawer"
      aria-label="Navigation"
      onClose={onClose}
      onClick={({ target, currentTarget }) =>
        (target === currentTarget || (target as Element).closest("a")) && onClose()
      }
    >
      <Button className="drawer-close" variant="ghost" icon={X} aria-label="Close" onClick={onClose} />
      <Sidebar />
    </dialog>
  );
}

/** Ctrl+K or Cmd+K, or a slash outside of a field. A terminal and an editor keep all their keys. */
function useSearchKey(open: (() => void) | undefined): void {
  useEffect(() => {
    const onKeyDown = (event: KeyboardEvent) => {
      const within = (selector: string) => (event.target as Element).closest?.(selector);
      const chord = event.ctrlKey || event.metaKey;
      const wanted = chord ? event.key === "k" : event.key === "/" && !within("input, select");
      if (!open || !wanted || within("dialog, textarea, [contenteditable]")) return;
      event.preventDefault();
      open();
    };
    addEventListener("keydown", onKeyDown);
    return () => removeEventListener("keydown", onKeyDown);
  }, [open]);
}

function ToTasks() {
  useEffect(() => navigate("/tasks", { replace: true }), []);
  return null;
}

export function Layout() {
  const [path] = useLocation();
  const [drawer, setDrawer] = useState(false);
  const main = useRef<HTMLElement>(null);
  const previous = useRef(path);
  useEffect(() => {
    if (previous.current === path) return;
    previous.current = path;
    scrollTo(0, 0);
    main.current?.focus({ preventScroll: true });
  }, [path]);
  const segment = path.split("/")[1] ?? "";
  const onlyTasks = useOnlyTasks();
  const [searching, setSearching] = useState(false);
  const search = onlyTasks ? undefined : () => setSearching(true);
  useSearchKey(search);
  const forbidden = onlyTasks && !TASK_ROLE_SEGMENTS.includes(segment);
  const Routes = forbidden ? ToTasks : (AREAS.find(({ segments }) => segments.includes(segment))?.Routes ?? NotFound);
  return (
    <div className="layout">
      <a className="skip-link" href="#main">
        Skip to content
      </a>
      <aside className="layout-side">
        <Sidebar onSearch={search} />
      </aside>
      <header className="topbar">
        <Button variant="ghost" icon={Menu} aria-label="Open navigation" onClick={() => setDrawer(true)} />
        <Brand />
        {search && (
          <>
            <NamespaceSelect />
            <Button variant="ghost" icon={SearchIcon} aria-label="Search" onClick={search} />
          </>
        )}
      </header>
      {searching && <Search onClose={() => setSearching(false)} />}
      {drawer && <Drawer onClose={() => setDrawer(false)} />}
      <main id="main" ref={main} tabIndex={-1}>
        <ConnectionBanner />
        <SectionLinks />
        <Boundary key={path}>
          <Suspense fallback={<Loading />}>
            <Routes />
          </Suspense>
        </Boundary>
      </main>
    </div>
  );
}
