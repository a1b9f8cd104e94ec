import type { ReactNode } from "react";

/** A line of short properties below a page's title. Entries that are `false` are left out. */
export function Facts({ items }: { items: ([string, ReactNode] | false | undefined)[] }) {
  return (
    <dl className="facts">
      {items.map(
        (item) =>
          item && (
            <div key={item[0]}>
              <dt className="hint">{item[0]}</dt>
              <dd>{item[1]}</dd>
            </div>
          ),
      )}
    </dl>
  );
}
