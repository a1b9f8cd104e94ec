// A text area with line numbers, which marks the lines that have problems.
import { type Ref, useImperativeHandle, useMemo, useRef } from "react";

export interface EditorHandle {
  /** Selects a line, counted from 1. */
  show(line: number): void;
}

interface EditorProps {
  ref: Ref<EditorHandle>;
  label: string;
  placeholder: string;
  value: string;
  /** Absent: it is read-only. */
  onChange?(value: string): void;
  marks: { line: number; tone: "danger" | "warn" }[];
}

// Also in apps.css.
const LINE_HEIGHT = 20;

export function ManifestEditor({ ref, label, placeholder, value, onChange, marks }: EditorProps) {
  const area = useRef<HTMLTextAreaElement>(null);
  const gutter = useRef<HTMLDivElement>(null);
  // A text area turns every line end into LF.
  const isCrlf = value.includes("\r\n") && !/(^|[^\r])\n/.test(value);
  const count = value.split("\n").length;
  const numbers = useMemo(() => Array.from({ length: count }, (_, index) => index + 1).join("\n"), [count]);
  useImperativeHandle(ref, () => ({
    show(line) {
      if (!area.current) return;
      const lines = area.current.value.split("\n");
      const start = lines.slice(0, line - 1).reduce((sum, text) => sum + text.length + 1, 0);
      area.current.focus();
      area.current.setSelectionRange(start, start + (lines[line - 1]?.length ?? 0));
      area.current.scrollTo(0, (line - 6) * LINE_HEIGHT);
    },
  }));
  const tones = new Map(marks.flatMap(({ line, tone }) => (line > 0 ? [[line, tone] as const] : [])));
  return (
    <div className="editor">
      <div ref={gutter} className="editor-gutter" aria-hidden>
        {[...tones].map(([line, tone]) => (
          <span key={line} className={`editor-mark tone-${tone}`} style={{ top: (line - 1) * LINE_HEIGHT }} />
        ))}
        <pre>{numbers}</pre>
      </div>
      <textarea
        ref={area}
        aria-label={label}
        placeholder={placeholder}
        readOnly={!onChange}
        wrap="off"
        spellCheck={false}
        autoCapitalize="off"
        autoCorrect="off"
        value={value.replaceAll("\r\n", "\n")}
        onChange={({ target }) => onChange?.(isCrlf ? target.value.replaceAll("\n", "\r\n") : target.value)}
        onScroll={({ currentTarget }) =>
          gutter.current?.style.setProperty("translate", `0 ${-currentTarget.scrollTop}px`)
        }
      />
    </div>
  );
}
