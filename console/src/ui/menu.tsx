import { Ellipsis, type LucideIcon } from "lucide-react";
import { type KeyboardEvent, type ToggleEvent, useId, useRef } from "react";
import { Button } from "./button";

export interface MenuItem {
  label: string;
  icon?: LucideIcon;
  danger?: boolean;
  onSelect(): void;
}

function moveFocus(event: KeyboardEvent<HTMLElement>): void {
  const items = [...event.currentTarget.querySelectorAll("button")];
  const index = items.indexOf(event.target as HTMLButtonElement);
  const to = { ArrowUp: index - 1, ArrowDown: (index + 1) % items.length, Home: 0, End: -1 }[event.key];
  if (event.key === "Tab") event.currentTarget.hidePopover();
  if (to === undefined) return;
  event.preventDefault();
  event.stopPropagation();
  items.at(to)?.focus();
}

/** Secondary actions behind a "…" button. Entries that are `false` are left out; without any, so is the button. */
export function Menu(props: { label?: string; small?: boolean; items: (MenuItem | false | undefined)[] }) {
  const { label = "More actions", small } = props;
  const items = props.items.filter((item) => !!item);
  const id = useId();
  const button = useRef<HTMLButtonElement>(null);
  const place = ({ newState, currentTarget: { style } }: ToggleEvent<HTMLElement>) => {
    const anchor = button.current?.getBoundingClientRect();
    if (newState !== "open" || !anchor) return;
    const { clientWidth, clientHeight } = document.documentElement;
    const above = anchor.bottom + items.length * 36 + 16 > clientHeight;
    const leftwards = anchor.right > 220;
    style.top = above ? "auto" : `${anchor.bottom + 4}px`;
    style.bottom = above ? `${clientHeight - anchor.top + 4}px` : "auto";
    style.left = leftwards ? "auto" : `${anchor.left}px`;
    style.right = leftwards ? `${clientWidth - anchor.right}px` : "auto";
  };
  if (!items.length) return null;
  return (
    <>
      <Button
        ref={button}
        icon={Ellipsis}
        small={small}
        variant={small ? "ghost" : "default"}
        aria-label={label}
        aria-haspopup="menu"
        popoverTarget={id}
      />
      <div
        id={id}
        className="menu"
        popover="auto"
        role="menu"
        aria-label={label}
        onBeforeToggle={place}
        onToggle={(event) => event.newState === "open" && event.currentTarget.querySelector("button")?.focus()}
        onKeyDown={moveFocus}
      >
        {items.map(({ label, icon: Icon, danger, onSelect }) => (
          <button
            key={label}
            type="button"
            role="menuitem"
            className={danger ? "text-danger" : undefined}
            onClick={(event) => {
              event.currentTarget.parentElement?.hidePopover();
              onSelect();
            }}
          >
            {Icon && <Icon />}
            {label}
          </button>
        ))}
      </div>
    </>
  );
}
