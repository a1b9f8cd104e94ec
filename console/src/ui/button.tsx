import { LoaderCircle, type LucideIcon } from "lucide-react";
import type { ComponentProps } from "react";
import { Link } from "./navigation";

interface Appearance {
  /** At most one button of a view is primary. */
  variant?: "default" | "primary" | "danger" | "ghost";
  small?: boolean;
  icon?: LucideIcon;
}

function classes({ variant = "default", small }: Appearance, iconOnly: boolean): string {
  return `button button-${variant}${small ? " button-small" : ""}${iconOnly ? " button-icon" : ""}`;
}

/** A button without children needs an `aria-label`, which is also its tooltip. */
export function Button(props: Appearance & ComponentProps<"button"> & { busy?: boolean }) {
  const { variant, small, icon: Icon, busy, children, disabled, className = "", ...rest } = props;
  return (
    <button
      type="button"
      title={rest["aria-label"]}
      className={`${classes(props, !children)} ${className}`}
      disabled={disabled || busy}
      {...rest}
    >
      {busy ? <LoaderCircle className="spin" /> : Icon && <Icon />}
      {children}
    </button>
  );
}

/** A small, borderless button that shows only an icon. */
export function IconButton({ icon, label, onClick }: { icon: LucideIcon; label: string; onClick(): void }) {
  return <Button variant="ghost" small icon={icon} aria-label={label} onClick={onClick} />;
}

export function LinkButton(props: Appearance & ComponentProps<typeof Link>) {
  const { variant, small, icon: Icon, children, ...rest } = props;
  return (
    <Link className={classes(props, !children)} {...rest}>
      {Icon && <Icon />}
      {children}
    </Link>
  );
}
