// What the author wrote about one step.
import { useMemo } from "react";
import type { Schema } from "@/api";
import { JsonBlock, KeyValue } from "@/ui";
import type { Step, Version } from "./states";

// These hold the author's own JSON, in which an empty value has a meaning.
const VERBATIM = new Set([
  "input",
  "output",
  "vars",
  "set",
  "body",
  "payload",
  "items",
  "schema",
  "inputSchema",
  "outputSchema",
]);

/** A spec without the fields that the API fills with zero values. */
export function withoutDefaults(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(withoutDefaults);
  if (typeof value !== "object" || value === null) return value;
  const isUnset = (name: string, each: unknown) =>
    !each ||
    (each === "0" && /(Ms|Bytes|Millis|Millicores)$/.test(name)) ||
    (typeof each === "string" && /^[A-Z_]+_UNSPECIFIED$/.test(each)) ||
    (typeof each === "object" && Object.keys(each).length === 0 && name !== "end");
  const fields = Object.entries(value).map(([name, each]): [string, unknown] => [
    name,
    VERBATIM.has(name) ? each : withoutDefaults(each),
  ]);
  return Object.fromEntries(fields.filter(([name, each]) => VERBATIM.has(name) || !isUnset(name, each)));
}

export function specOf(version: Version, step: Step): Schema<"WorkflowStep"> | undefined {
  const scope = version.steps.find(({ id }) => id === step.scope);
  return (scope ? specOf(version, scope) : version.spec)?.steps.find(({ name }) => name === step.name);
}

function documentationOf(xml: string, id: string): string {
  const all = new DOMParser().parseFromString(xml, "application/xml").getElementsByTagNameNS("*", "documentation");
  const own = [...all].filter((each) => each.parentElement?.getAttribute("id") === id);
  return own.map((each) => each.textContent?.trim()).join("\n");
}

export function Definition({ version, step, open }: { version: Version; step: Step; open?: boolean }) {
  const xml = version.spec?.bpmn?.xml;
  const documentation = useMemo(() => xml && documentationOf(xml, step.id), [xml, step.id]);
  if (xml) {
    const text = <span className="pre-line">{documentation}</span>;
    return <KeyValue items={[["Element id", step.id], documentation && ["Notes", text]]} />;
  }
  const spec = specOf(version, step);
  return (
    spec && (
      <details open={open} className="disclosure">
        <summary>Definition</summary>
        <JsonBlock label="definition" value={withoutDefaults({ ...spec, steps: [] })} />
      </details>
    )
  );
}
