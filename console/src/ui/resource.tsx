// Parts that the pages of all namespaced resources share.
import { useMemo } from "react";
import { ApiError, type Schema, useCan } from "@/api";
import { Badge, type Tone } from "./display";
import { Link, path } from "./navigation";
import type { Loadable } from "./states";
import type { Column } from "./table";
import { Time } from "./time";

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

export const NAME: Column<Resource> = { header: "Name", value: (row) => row.metadata?.name };
export const NAMESPACE: Column<Resource> = {
  header: "Namespace",
  value: (row) => row.metadata?.namespace,
  width: 120,
  hide: "phone",
};
export const CREATED: Column<{ createdAtMs: string }> = {
  header: "Created",
  value: (row) => Number(row.createdAtMs),
  cell: (row) => <Time ms={row.createdAtMs} />,
  width: 96,
  align: "right",
  hide: "tablet",
};

/** The items of a list that pass a test. Keep the identity of `test` with useCallback. */
export function useFiltered<T>({ data, error }: Loadable<T[]>, test: (item: T) => boolean): Loadable<T[]> {
  return { data: useMemo(() => data?.filter(test), [data, test]), error };
}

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
