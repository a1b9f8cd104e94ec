// The data that a task shows, for a reader who does not know JSON.
import { capitalize, JsonBlock, KeyValue } from "@/ui";

const ENTRIES_MAX = 50;
const VALUES_MAX = 500;

const isLeaf = (value: unknown) => typeof value !== "object" || value === null;

function fits(value: unknown, depth: number): boolean {
  if (isLeaf(value)) return true;
  const members = Object.values(value as object);
  return depth > 0 && members.length <= ENTRIES_MAX && members.every((each) => fits(each, depth - 1));
}

function count(value: unknown): number {
  return isLeaf(value) ? 1 : Object.values(value as object).reduce((sum: number, each) => sum + count(each), 0);
}

function Value({ value }: { value: unknown }) {
  if (typeof value === "boolean") return value ? "Yes" : "No";
  if (isLeaf(value)) return <span className="task-text">{String(value ?? "–")}</span>;
  if (!Array.isArray(value)) {
    return (
      <KeyValue
        items={Object.entries(value as object).map(([name, each]) => [
          capitalize(name),
          <Value key={name} value={each} />,
        ])}
      />
    );
  }
  return (
    <ol className="task-values">
      {value.map((each, position) => (
        <li key={position}>
          <Value value={each} />
        </li>
      ))}
    </ol>
  );
}

export const hasDetails = (value: unknown) => value !== null && value !== undefined && JSON.stringify(value) !== "{}";

export function Summary({ value }: { value: unknown }) {
  return fits(value, 3) && count(value) <= VALUES_MAX ? (
    <Value value={value} />
  ) : (
    <JsonBlock label="details" value={value} />
  );
}
