import { CircleAlert, CircleCheck, Inbox, Info, Lock, type LucideIcon, SearchX, TriangleAlert } from "lucide-react";
import type { ReactNode } from "react";
import { ApiError } from "@/api/client";
import type { Tone } from "./display";
import { capitalize } from "./format";

export function Empty(props: { icon?: LucideIcon; title: string; children?: ReactNode; action?: ReactNode }) {
  const { icon: Icon = Inbox, title, children, action } = props;
  return (
    <div className="state">
      <span className="state-icon">
        <Icon />
      </span>
      <p className="state-title">{title}</p>
      {children && <div className="muted">{children}</div>}
      {action}
    </div>
  );
}

export function Loading() {
  return (
    <div className="skeleton" role="status" aria-label="Loading" aria-busy="true">
      <span />
      <span />
      <span />
    </div>
  );
}

/** A message of the API, which puts commands between backticks. */
export function Prose({ text }: { text: string }) {
  return text.split(/`([^`]+)`/).map((part, index) => (index % 2 ? <code key={index}>{part}</code> : part));
}

/** A message of the API as a paragraph. */
export function Message({ text, className }: { text: string; className?: string }) {
  return (
    <p className={className}>
      <Prose text={capitalize(text)} />
    </p>
  );
}

export function Remedy({ text }: { text: string | undefined }) {
  // The console offers a checkbox instead of this flag.
  const shown = text?.replace(/(; )?if you want that, add --allow-wider$/, "");
  return shown ? <Message className="muted" text={shown} /> : null;
}

/** The cause of an error, and its remedy. */
export function ErrorText({ error }: { error: unknown }) {
  return (
    <>
      <Message text={error instanceof Error ? error.message : String(error)} />
      {error instanceof ApiError && <Remedy text={error.remedy} />}
    </>
  );
}

const KNOWN: Record<string, [LucideIcon, string]> = {
  not_found: [SearchX, "Not found"],
  permission_denied: [Lock, "You do not have access"],
};

/** Replaces content that could not be loaded. */
export function ErrorState({ error, action }: { error: unknown; action?: ReactNode }) {
  const [icon, title] = (error instanceof ApiError && KNOWN[error.code]) || [CircleAlert, "Cannot show this"];
  return (
    <div role="alert">
      <Empty icon={icon} title={title} action={action}>
        <ErrorText error={error} />
      </Empty>
    </div>
  );
}

const NOTICE_ICONS = { ok: CircleCheck, warn: TriangleAlert, danger: CircleAlert, info: Info, neutral: Info };

export function Notice({ tone = "info", title, children }: { tone?: Tone; title?: ReactNode; children?: ReactNode }) {
  const Icon = NOTICE_ICONS[tone];
  return (
    <div className={`notice tone-${tone}`} role={tone === "danger" ? "alert" : undefined}>
      <Icon />
      <div className="grow">
        {title && <p className="strong">{title}</p>}
        {children}
      </div>
    </div>
  );
}

/** The error of a write, beside its form. Renders nothing without one. */
export function ErrorNotice({ error }: { error: unknown }) {
  return error ? (
    <Notice tone="danger">
      <ErrorText error={error} />
    </Notice>
  ) : null;
}

/** What `useApi`, `useList` and `useLive` return. */
export interface Loadable<T> {
  data: T | undefined;
  error?: unknown;
}

export function Async<T>({ of, children }: { of: Loadable<T>; children(data: T): ReactNode }) {
  if (of.error) return <ErrorState error={of.error} />;
  return of.data === undefined ? <Loading /> : children(of.data);
}
