import { maskLine, ShowValues, Tag, useValuesShown } from "@/ui";

/** As cloudless/console/projects/diffs.py makes it. */
export interface Difference {
  name: string;
  change: "added" | "removed" | "changed";
  lines: string[];
}

function Line({ text }: { text: string }) {
  if (text.startsWith("+")) return <ins>{text}</ins>;
  if (text.startsWith("-")) return <del>{text}</del>;
  return text.startsWith("@") ? <span className="diff-place">{text.slice(3)}</span> : <span>{text}</span>;
}

export function Diffs({ of }: { of: Difference[] }) {
  const [shown] = useValuesShown();
  const masked = (line: string) => (shown || line.startsWith("@") ? line : line.slice(0, 1) + maskLine(line.slice(1)));
  return of.map(({ name, change, lines }, at) => (
    <figure key={name} className="diff" aria-label={`Changes of ${name}`}>
      <figcaption>
        <span className="strong">{name}</span> {change !== "changed" && <Tag>{change}</Tag>}
        {at === 0 && <ShowValues />}
      </figcaption>
      <pre>
        {lines.map((line, index) => (
          <Line key={index} text={masked(line)} />
        ))}
      </pre>
    </figure>
  ));
}
