// A sortable, filterable table. A long one renders only the rows in view.
import { useWindowVirtualizer } from "@tanstack/react-virtual";
import { ArrowDown, ArrowUp, SearchX } from "lucide-react";
import {
  type KeyboardEvent,
  type MouseEvent,
  type ReactNode,
  useDeferredValue,
  useLayoutEffect,
  useMemo,
  useRef,
  useState,
} from "react";
import { Button } from "./button";
import { SearchInput } from "./form";
import { formatCount, NONE, type Numeric } from "./format";
import { Link, navigate, useParam } from "./navigation";
import { Card } from "./page";
import { Empty, ErrorState, type Loadable, Loading } from "./states";
import { Time } from "./time";

export interface Column<Row> {
  /** Also the column's name in the URL. Empty: a column of actions. */
  header: string;
  /** Sorts the column. The filter searches the values that are strings. */
  value?(row: Row): string | number | undefined;
  /** Default: the value. One line; longer content is cut off. */
  cell?(row: Row): ReactNode;
  /** In pixels. Columns without a width share the rest. */
  width?: number;
  align?: "right";
  /** "phone" hides the column in a table narrower than 600 px, "tablet" in one narrower than 900 px. */
  hide?: "phone" | "tablet";
  /** Long text wraps, while the table has at most 100 rows. */
  wrap?: boolean;
}

interface TableProps<Row> {
  /** A plural noun, such as "nodes". */
  label: string;
  of: Loadable<Row[]>;
  /** Keep the array's identity (a constant, or useMemo), or a long list is sorted on every render. */
  columns: Column<Row>[];
  rowKey(row: Row): string;
  /** Makes the first cell a link, and the row clickable. */
  href?(row: Row): string;
  /** The header of the column to sort by at first; "-Header" descends. Default: the order of the rows. */
  sort?: string;
  /** False: no filter box. */
  filter?: boolean;
  /** More controls beside the filter. */
  toolbar?: ReactNode;
  empty?: ReactNode;
  /** Prefix of the URL parameters `q` and `sort`, for a page with several tables. */
  param?: string;
  /** Gives each row a checkbox. Returns the controls for the selected rows; one that the filter hides is left out. */
  onSelection?(selected: Row[]): ReactNode;
}

const VIRTUAL_ABOVE = 100;
const ROW_HEIGHT = 38;
const collator = new Intl.Collator("en", { numeric: true });

function sorted<Row>(rows: Row[], columns: Column<Row>[], sort: string): Row[] {
  const value = columns.find(({ header }) => header === sort.replace(/^-/, ""))?.value;
  if (!value) return rows;
  const sign = sort.startsWith("-") ? -1 : 1;
  return rows
    .map((row) => ({ row, key: value(row) }))
    .sort(({ key: a }, { key: b }) => {
      if (a === undefined || b === undefined) return Number(a === undefined) - Number(b === undefined);
      return sign * (typeof a === "number" && typeof b === "number" ? a - b : collator.compare(`${a}`, `${b}`));
    })
    .map(({ row }) => row);
}

function filtered<Row>(rows: Row[], columns: Column<Row>[], query: string): Row[] {
  const words = query.toLowerCase().split(/\s+/).filter(Boolean);
  if (!words.length) return rows;
  return rows.filter((row) => {
    const values = columns.map(({ value }) => value?.(row)).filter((value) => typeof value === "string");
    const text = values.join(" ").toLowerCase();
    return words.every((word) => text.includes(word));
  });
}

function cellClass<Row>({ align, hide, wrap, header }: Column<Row>): string {
  return [(align || !header) && "right", !header && "actions", hide && `hide-${hide}`, wrap && "wrap"]
    .filter(Boolean)
    .join(" ");
}

/** The arrow keys move between the links of neighbouring rows. */
function moveFocus(event: KeyboardEvent): void {
  const row = (event.target as Element).closest("a")?.closest("tr");
  const next = { ArrowDown: row?.nextElementSibling, ArrowUp: row?.previousElementSibling }[event.key];
  const link = next?.querySelector("a");
  if (!link) return;
  event.preventDefault();
  link.focus();
}

function openRow(event: MouseEvent, href: string): void {
  const control = (event.target as Element).closest("a, button, input, select, label, dialog, [popover]");
  if (!control && getSelection()?.isCollapsed !== false) navigate(href);
}

function VirtualBody({ count, row }: { count: number; row(index: number): ReactNode }) {
  const body = useRef<HTMLTableSectionElement>(null);
  const [top, setTop] = useState(0);
  // Content above the table may change its height on any render.
  useLayoutEffect(() => setTop(Math.round((body.current?.getBoundingClientRect().top ?? 0) + scrollY)));
  const [estimateSize] = useState(() => () => ROW_HEIGHT);
  const items = useWindowVirtualizer({ count, estimateSize, overscan: 12, scrollMargin: top }).getVirtualItems();
  const before = items[0]?.index ?? 0;
  const spacer = (rows: number) => <tr aria-hidden style={{ height: rows * ROW_HEIGHT }} className="spacer" />;
  return (
    <tbody ref={body} className="virtual">
      {spacer(before)}
      {items.map(({ index }) => row(index))}
      {spacer(count - before - items.length)}
    </tbody>
  );
}

export function Table<Row>(props: TableProps<Row>) {
  const { label, of, columns, rowKey, href, filter = true, toolbar, empty, param = "", onSelection } = props;
  const [query, setQuery] = useParam(`${param}q`);
  const [sort, setSort] = useParam(`${param}sort`, props.sort);
  const applied = useDeferredValue(filter ? query : "");
  const all = useMemo(() => sorted(of.data ?? [], columns, sort), [of.data, columns, sort]);
  const rows = useMemo(() => filtered(all, columns, applied), [all, columns, applied]);
  const [ticked, setTicked] = useState<string[]>([]);
  const selected = ticked.length ? rows.filter((row) => ticked.includes(rowKey(row))) : [];
  const checkbox = (name: string, concerned: Row[]) => {
    const keys = concerned.map(rowKey);
    const others = ticked.filter((key) => !keys.includes(key));
    const checked = keys.every((key) => ticked.includes(key));
    const toggle = () => setTicked(checked ? others : [...others, ...keys]);
    return <input type="checkbox" aria-label={`Select ${name}`} checked={checked} onChange={toggle} />;
  };

  // Rows of different namespaces must not look alike where that column is hidden.
  const namespace = columns.find(({ header, hide }) => header === "Namespace" && hide);

  const renderRow = (index: number) => {
    const row = rows[index];
    if (row === undefined) return null;
    const target = href?.(row);
    return (
      <tr
        key={rowKey(row)}
        aria-rowindex={index + 2}
        className={target ? "clickable" : undefined}
        onClick={target ? (event) => openRow(event, target) : undefined}
      >
        {onSelection && <td className="select">{checkbox(`${columns[0]?.value?.(row)}`, [row])}</td>}
        {columns.map((column, position) => {
          const value = column.value?.(row);
          const content = column.cell ? column.cell(row) : value === "" ? undefined : value;
          return (
            <td
              key={column.header}
              className={cellClass(column)}
              title={typeof content === "string" ? content : undefined}
            >
              {position === 0 && target ? (
                <Link href={target} className="row-link">
                  {content}
                </Link>
              ) : (
                (content ?? (column.header && <span className="muted">{NONE}</span>))
              )}
              {position === 0 && namespace?.value && (
                <div className={`cell-below truncate only-${namespace.hide}`}>{namespace.value(row)}</div>
              )}
            </td>
          );
        })}
      </tr>
    );
  };

  const renderHeader = (column: Column<Row>) => {
    const { header, value, width } = column;
    const order = sort === header ? "ascending" : sort === `-${header}` ? "descending" : undefined;
    return (
      <th
        key={header}
        scope="col"
        className={cellClass(column)}
        style={{ width }}
        aria-sort={header ? order : undefined}
      >
        {value ? (
          <button type="button" onClick={() => setSort(order === "ascending" ? `-${header}` : header)}>
            {header}
            {order && (order === "ascending" ? <ArrowUp /> : <ArrowDown />)}
          </button>
        ) : (
          header || <span className="visually-hidden">Actions</span>
        )}
      </th>
    );
  };

  const renderContent = () => {
    if (of.error) return <ErrorState error={of.error} />;
    if (!of.data) return <Loading />;
    if (!all.length) return empty ?? <Empty title={`No ${label}`} />;
    if (!rows.length) {
      const clear = <Button onClick={() => setQuery("")}>Clear the filter</Button>;
      return <Empty icon={SearchX} title={`No ${label} match the filter`} action={clear} />;
    }
    return (
      <table aria-label={label} aria-rowcount={rows.length + 1} onKeyDown={moveFocus}>
        <thead>
          <tr aria-rowindex={1}>
            {onSelection && <th className="select">{checkbox(`all listed ${label}`, rows)}</th>}
            {columns.map(renderHeader)}
          </tr>
        </thead>
        {rows.length > VIRTUAL_ABOVE ? (
          <VirtualBody count={rows.length} row={renderRow} />
        ) : (
          <tbody>{rows.map((_, index) => renderRow(index))}</tbody>
        )}
      </table>
    );
  };

  const searchable = filter && (all.length > 0 || query !== "");
  return (
    <div className="table">
      {(searchable || toolbar) && (
        <div className="toolbar">
          {searchable && <SearchInput label={`Filter ${label}`} value={query} onChange={setQuery} />}
          {toolbar}
          {selected.length > 0 && onSelection?.(selected)}
          {all.length > 0 && (
            <span className="table-count">
              {rows.length < all.length && `${formatCount(rows.length)} of `}
              {formatCount(all.length)} total
            </span>
          )}
        </div>
      )}
      <div className="table-frame">{renderContent()}</div>
    </div>
  );
}

/** A right-aligned column that sorts by number. */
export function numberColumn<Row>(
  header: string,
  number: (row: Row) => Numeric,
  rest: Partial<Column<Row>>,
): Column<Row> {
  const value = (row: Row) => (number(row) === undefined ? undefined : Number(number(row)));
  return { header, value, align: "right", ...rest };
}

/** A column of relative times. By default it is sortable, and hidden on a phone. */
export function timeColumn<Row>(header: string, ms: (row: Row) => Numeric, rest?: Partial<Column<Row>>): Column<Row> {
  const cell = (row: Row) => <Time ms={ms(row)} />;
  return numberColumn(header, (row) => ms(row) ?? 0, { cell, width: 100, hide: "phone", ...rest });
}

type TableCardProps<Row> = Omit<TableProps<Row>, "of" | "label"> & {
  title: string;
  label?: string;
  rows: Row[];
  actions?: ReactNode;
};

/** A table without a filter box, in a card. Its `label` defaults to the title in lower case. */
export function TableCard<Row>({ title, actions, rows, ...table }: TableCardProps<Row>) {
  return (
    <Card title={title} actions={actions} flush>
      <Table label={title.toLowerCase()} of={{ data: rows }} filter={false} {...table} />
    </Card>
  );
}
