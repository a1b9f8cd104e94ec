import { BookOpen, KeyRound, LogOut, type LucideIcon, Monitor, Moon, Search, Sun } from "lucide-react";
import { useLocation } from "wouter";
import { useNamespace, useNamespaces, useOnlyTasks, useSession } from "@/api/session";
import { useStore } from "@/api/store";
import { Button, IconButton, LinkButton } from "@/ui/button";
import { Select } from "@/ui/form";
import { Link, setParams } from "@/ui/navigation";
import { setTheme, type Theme, theme } from "@/ui/theme";
import icon from "./icon.svg";
import { logOut } from "./login";
import { useSections } from "./sections";

const NEXT_THEME: Record<Theme, [LucideIcon, Theme]> = {
  system: [Monitor, "light"],
  light: [Sun, "dark"],
  dark: [Moon, "system"],
};

export function Brand() {
  return (
    <Link href="/" className="brand">
      <img src={icon} alt="" width={22} height={22} />
      Cloudless
    </Link>
  );
}

export function NamespaceSelect() {
  const { namespace } = useNamespace();
  const namespaces = [...new Set([...useNamespaces(), namespace])].filter(Boolean);
  if (namespaces.length < 2 && !namespace) return null;
  return (
    <Select
      label="Namespace"
      value={namespace}
      options={[["", "All namespaces"], ...namespaces]}
      onChange={(ns) => setParams({ ns })}
    />
  );
}

/** The other pages of the present section. A resource's page has a breadcrumb instead. */
export function SectionLinks() {
  const [location] = useLocation();
  const pages = useSections().current?.pages ?? [];
  if (pages.length < 2 || !pages.some(({ href }) => href === location)) return null;
  return (
    <nav className="section-links" aria-label="Section">
      {pages.map(({ label, href }) => (
        <Link key={href} href={href} aria-current={href === location ? "page" : undefined}>
          {label}
        </Link>
      ))}
    </nav>
  );
}

/** On a phone, the top bar has the search and the namespace, so `onSearch` is absent. */
export function Sidebar({ onSearch }: { onSearch?(): void }) {
  const { user, context } = useSession();
  const { sections, current } = useSections();
  const chosenTheme = useStore(theme);
  const [themeIcon, nextTheme] = NEXT_THEME[chosenTheme];
  const [extraIcon, extra, extraLabel] = useOnlyTasks()
    ? [KeyRound, "/tokens", "API tokens"]
    : [BookOpen, "/docs", "API reference"];
  return (
    <div className="sidebar">
      <div className="sidebar-top">
        <Brand />
        {onSearch && (
          <>
            <Button className="search-button" icon={Search} aria-keyshortcuts="/" onClick={onSearch}>
              Search <kbd aria-hidden>/</kbd>
            </Button>
            <NamespaceSelect />
          </>
        )}
      </div>
      <nav aria-label="Main">
        <ul>
          {sections.map((section) => (
            <li key={section.label}>
              <Link href={section.pages[0]?.href ?? "/"} aria-current={section === current ? "true" : undefined}>
                <section.icon />
                {section.label}
              </Link>
            </li>
          ))}
        </ul>
      </nav>
      <div className="sidebar-user">
        <div className="grow">
          <p className="strong truncate" title={user.actor}>
            <Link href="/account">{user.actor.replace(/^user\//, "")}</Link>
          </p>
          <p className="hint truncate">{context || window.location.host}</p>
        </div>
        <LinkButton variant="ghost" small icon={extraIcon} href={extra} aria-label={extraLabel} title={extraLabel} />
        <IconButton
          icon={themeIcon}
          label={`Theme: ${chosenTheme}. Switch to ${nextTheme}`}
          onClick={() => setTheme(nextTheme)}
        />
        <IconButton icon={LogOut} label="Log out" onClick={logOut} />
      </div>
    </div>
  );
}
