// Parts that the pages of all namespaced resources share.
import type { LucideIcon } from "lucide-react";
import type { ReactNode } from "react";
import { ApiError, type Schema, useCan } from "@/api";
import { Badge, Labels, type Tone } from "./display";
import { formatTime } from "./format";
import { Link, path } from "./navigation";
import { Page } from "./page";
import { Empty, type Loadable } from "./states";
import { type Column, Table, timeColumn } from "./table";

export interface Resource {
  metadata?: Schema<"Metadata">;
  createdAtMs: string;
}

export interface ResourceName {
  namespace: string;
  name: string;
}

export function nameOf({ metadata }: Resource): ResourceName {
  return { namespace: metadata?.namespace ?? "", name: metadata?.name ?? "" };
}

export function keyOf({ metadata }: Resource): string {
  return `${metadata?.namespace}/${metadata?.name}`;
}

/** `hrefIn("volumes")` gives the page of each volume. */
export function hrefIn(collection: string): (resource: Resource) => string {
  return ({ metadata }) => path`/${collection}/${metadata?.namespace}/${metadata?.name}`;
}

/** The page of a namespaced resource, by its kind in lower case. Undefined for a kind without pages. */
export function pageOf(kind: string, namespace: string, name: string): string | undefined {
  if (!["app", "workload", "service", "ingress", "volume", "bucket", "workflow"].includes(kind)) return undefined;
  return path`/${kind === "ingress" ? "ingresses" : `${kind}s`}/${namespace}/${name}`;
}

export const NAME: Column<Resource> = { header: "Name", value: (row) => row.metadata?.name };
export const NAMESPACE: Column<Resource> = {
  header: "Namespace",
  value: (row) => row.metadata?.namespace,
  width: 120,
  hide: "phone",
};
export const CREATED = timeColumn<Resource>("Created", (row) => row.createdAtMs, { width: 96, hide: "tablet" });

/** One resource of a live list, or the error that it does not exist. */
export function oneOf<T extends Resource>(list: Loadable<T[]>, noun: string, wanted: ResourceName): Loadable<T> {
  const data = list.data?.find(({ metadata }) => metadata?.name === wanted.name);
  if (data || !list.data) return { data, error: list.error };
  const message = `namespace ${wanted.namespace} has no ${noun} "${wanted.name}"`;
  return { data, error: new ApiError({ code: "not_found", message }) };
}

export type Status = [tone: Tone, text: string];

export function StatusBadge({ status: [tone, text] }: { status: Status }) {
  return (
    <Badge tone={tone} title={text}>
      {text}
    </Badge>
  );
}

export function statusColumn<Row>(status: (row: Row) => Status, width = 130): Column<Row> {
  return {
    header: "Status",
    value: (row) => status(row)[1],
    cell: (row) => <StatusBadge status={status(row)} />,
    width,
  };
}

/** A node's name, which is a link for users who may see nodes. */
export function NodeLink({ id }: { id: string }) {
  return useCan("GetNode", "*") ? <Link href={path`/nodes/${id}`}>{id}</Link> : id;
}

export function nodeColumn<Row>(id: (row: Row) => string | undefined, header = "Node"): Column<Row> {
  const cell = (row: Row) => (id(row) ? <NodeLink id={id(row) ?? ""} /> : undefined);
  return { header, value: id, cell, width: 140, hide: "phone" };
}

/** Links to several resources of one collection. Undefined without any, so that a dash is shown. */
export function linksTo(collection: string, namespace: string, names: string[]) {
  if (!names.length) return undefined;
  return (
    <span className="row">
      {names.map((name) => (
        <Link key={name} href={path`/${collection}/${namespace}/${name}`}>
          {name}
        </Link>
      ))}
    </span>
  );
}

/** The last rows of a resource's KeyValue. */
export function metadataRows({ metadata, createdAtMs }: Resource): [string, ReactNode][] {
  return [
    ["Labels", <Labels key="labels" labels={metadata?.labels} />],
    ["Created", formatTime(createdAtMs)],
  ];
}

interface ListPageProps<Row> {
  /** A plural noun. */
  title: string;
  description: string;
  actions?: ReactNode;
  of: Loadable<Row[]>;
  columns: Column<Row>[];
  href?(row: Row): string;
  icon: LucideIcon;
  /** Shown below the icon while the list is empty. */
  children: ReactNode;
}

export function ListPage<Row extends Resource>({
  title,
  description,
  actions,
  icon,
  children,
  ...table
}: ListPageProps<Row>) {
  const label = title.toLowerCase();
  const empty = (
    <Empty icon={icon} title={`No ${label}`}>
      {children}
    </Empty>
  );
  return (
    <Page title={title} description={description} actions={actions}>
      <Table label={label} rowKey={keyOf} sort="Name" empty={empty} {...table} />
    </Page>
  );
}

/** An ingress by its first host and path: one that comes from a proxy's labels has a generated name. */
export function routeName({ metadata, spec }: Schema<"Ingress">): string {
  const named = spec?.rules.filter(({ host }) => host) ?? [];
  const routes = [...new Set(named.map(({ host, path }) => host + path.replace(/\/$/, "")))];
  return routes.length > 1 ? `${routes[0]} and ${routes.length - 1} more` : (routes[0] ?? metadata?.name ?? "");
}
