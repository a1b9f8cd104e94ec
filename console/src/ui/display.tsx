import { Check, Copy } from "lucide-react";
import { type ReactNode, useState } from "react";
import { IconButton } from "./button";
import { formatPercent, NONE } from "./format";
import { toastError } from "./toast";

/** ok: healthy or succeeded; info: in progress; warn: needs attention; danger: failed; neutral: inactive. */
export type Tone = "ok" | "info" | "warn" | "danger" | "neutral";

/** The state of a resource. */
export function Badge({ tone = "neutral", title, children }: { tone?: Tone; title?: string; children: ReactNode }) {
  return (
    <span className={`badge tone-${tone}`} title={title}>
      {children}
    </span>
  );
}

/** A property that is not a state, such as a kind or a role. */
export function Tag({ children }: { children: ReactNode }) {
  return <span className="tag">{children}</span>;
}

export function Tags({ texts, className = "tags" }: { texts: string[]; className?: string }) {
  return (
    <span className={className}>
      {texts.map((text) => (
        <Tag key={text}>{text}</Tag>
      ))}
    </span>
  );
}

export function Labels({ labels = {} }: { labels: Record<string, string> | undefined }) {
  const entries = Object.entries(labels).sort();
  if (!entries.length) return <span className="muted">{NONE}</span>;
  return <Tags texts={entries.map(([key, value]) => (value ? `${key}=${value}` : key))} />;
}

interface MeterProps {
  /** The accessible name. */
  label: string;
  value: number;
  max?: number;
  /** Beside the bar. Default: the percentage. */
  text?: ReactNode;
  /** Default: that of a utilisation, which warns when it is nearly full. */
  tone?: Tone;
}

export function Meter({ label, value, max = 1, text, tone }: MeterProps) {
  const fraction = max > 0 ? Math.min(Math.max(value / max, 0), 1) : 0;
  const shown = tone ?? (fraction >= 0.95 ? "danger" : fraction >= 0.85 ? "warn" : "info");
  return (
    <span className={`meter tone-${shown}`}>
      {/* biome-ignore lint/a11y/useSemanticElements: browsers do not agree on how to style a meter element */}
      <span className="meter-bar" role="meter" aria-label={label} aria-valuenow={Math.round(fraction * 100)}>
        <span style={{ width: `${fraction * 100}%` }} />
      </span>
      <span className="meter-text">{text ?? formatPercent(fraction)}</span>
    </span>
  );
}

/** Rows that are `false` or undefined are left out; an empty value shows a dash. */
export function KeyValue({ items }: { items: ([string, ReactNode] | false | undefined | null | "")[] }) {
  return (
    <dl className="key-value">
      {items.map(
        (item) =>
          item && (
            <div key={item[0]}>
              <dt>{item[0]}</dt>
              <dd>{item[1] || item[1] === 0 ? item[1] : <span className="muted">{NONE}</span>}</dd>
            </div>
          ),
      )}
    </dl>
  );
}

/** A headline figure. Put several into `<div className="stats">`. */
export function Stat({ label, value, children }: { label: ReactNode; value: ReactNode; children?: ReactNode }) {
  return (
    <div className="stat">
      <div className="stat-label">{label}</div>
      <div className="stat-value">{value}</div>
      {children && <div className="stat-detail">{children}</div>}
    </div>
  );
}

/** The value of a Stat that is a part of a whole. */
export function outOf(part: ReactNode, whole: ReactNode) {
  return (
    <>
      {part} <small>of {whole}</small>
    </>
  );
}

function CopyButton({ text, label }: { text: string; label: string }) {
  const [copied, setCopied] = useState(false);
  const copy = () =>
    navigator.clipboard.writeText(text).then(() => {
      setCopied(true);
      setTimeout(() => setCopied(false), 1500);
    }, toastError);
  return <IconButton icon={copied ? Check : Copy} label={copied ? "Copied" : label} onClick={copy} />;
}

export function CodeBlock({ text, label, wrap }: { text: string; label: string; wrap?: boolean }) {
  return (
    <figure className="code-block" aria-label={label}>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: it scrolls, so the keyboard must reach it */}
      <pre tabIndex={0} className={wrap ? "wrap" : undefined}>
        {text}
      </pre>
      <CopyButton text={text} label={`Copy ${label}`} />
    </figure>
  );
}

export function JsonBlock({ value, label }: { value: unknown; label: string }) {
  return <CodeBlock text={JSON.stringify(value ?? null, null, 2)} label={label} wrap />;
}
