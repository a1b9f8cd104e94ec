// Live lists of the newest events.
import { Activity } from "lucide-react";
import { useEffect, useMemo, useState } from "react";
import { follow, type Schema, useApi } from "@/api";
import { Badge, type Tone } from "./display";
import { Link, path } from "./navigation";
import { Empty, type Loadable } from "./states";
import { type Column, Table } from "./table";
import { Time } from "./time";

export type FabricEvent = Schema<"Event">;

export interface EventFilter {
  /** Empty: all namespaces, and the events of the fabric itself. */
  namespace?: string;
  /** Such as "node/desk", or a prefix that ends in "/". */
  resource?: string;
  typePrefix?: string;
  /** Default 500. */
  limit?: number;
}

export function newestFirst(a: FabricEvent, b: FabricEvent): number {
  return Number(b.index) - Number(a.index) || b.sequence - a.sequence;
}

const PUBLISH_MS = 250;

/** The newest events, newest first. */
export function useEvents({ namespace, resource, typePrefix, limit = 500 }: EventFilter): Loadable<FabricEvent[]> {
  const filter = useMemo(
    () => ({ namespace, allNamespaces: !namespace, resource, typePrefix }),
    [namespace, resource, typePrefix],
  );
  const { data: listed, error, refetch } = useApi("ListEvents", { ...filter, limit }, { everyMs: false });
  const [watched, setWatched] = useState<{ after: unknown; events: FabricEvent[] }>();
  useEffect(() => {
    if (!listed) return;
    let events = listed.events;
    let position: { fromIndex: string; fromSequence?: number } = { fromIndex: listed.revision };
    let timer: ReturnType<typeof setTimeout> | undefined;
    const close = follow("WatchEvents", () => ({ ...filter, ...position }), {
      onMessages(messages) {
        events = events.concat(messages.flatMap(({ event }) => event ?? [])).slice(-limit);
        const last = messages.at(-1)?.event;
        if (last) position = { fromIndex: last.index, fromSequence: last.sequence };
        timer ??= setTimeout(() => {
          timer = undefined;
          setWatched({ after: listed, events });
        }, PUBLISH_MS);
      },
      onEnd(failure) {
        // The position is no longer kept; a new list gives a new one.
        if (failure) void refetch();
        return true;
      },
    });
    return () => {
      clearTimeout(timer);
      close();
    };
  }, [listed, filter, limit, refetch]);
  const events = listed && watched?.after === listed ? watched.events : listed?.events;
  return { data: useMemo(() => events?.toReversed(), [events]), error };
}

/** The page of an event's resource, if it has one. */
function hrefOf({ resource, namespace }: FabricEvent): string | undefined {
  const [kind = ""] = resource.split("/");
  const name = resource.split("/").at(-1);
  if (kind === "node") return path`/nodes/${name}`;
  const known = ["workload", "replica", "service", "volume", "bucket"].includes(kind);
  return known && namespace ? path`/${kind}s/${namespace}/${name}` : undefined;
}

const TONES: Record<string, Tone> = { SEVERITY_WARNING: "warn", SEVERITY_ERROR: "danger" };

const RESOURCE: Column<FabricEvent> = {
  header: "Resource",
  value: (event) => event.resource,
  cell(event) {
    const href = hrefOf(event);
    return href ? <Link href={href}>{event.resource}</Link> : event.resource;
  },
  width: 250,
  hide: "tablet",
};

const DESCRIPTION: Column<FabricEvent> = { header: "Description", value: (event) => event.description, wrap: true };

const COLUMNS: Column<FabricEvent>[] = [
  { header: "Time", value: (event) => Number(event.timeMs), cell: (event) => <Time ms={event.timeMs} />, width: 90 },
  {
    header: "Type",
    value: (event) => event.type,
    cell: ({ type, severity }) => (TONES[severity] ? <Badge tone={TONES[severity]}>{type}</Badge> : type),
    width: 190,
    hide: "phone",
  },
  RESOURCE,
  {
    ...DESCRIPTION,
    cell: ({ resource, description }) => (
      <>
        <span className="only-tablet event-resource truncate">{resource}</span>
        <span title={description}>{description}</span>
      </>
    ),
  },
];
const OWN_COLUMNS = [...COLUMNS.slice(0, COLUMNS.indexOf(RESOURCE)), DESCRIPTION];

interface EventTableProps {
  of: Loadable<FabricEvent[]>;
  /** All events are about one resource, so they do not name it. */
  own?: boolean;
  /** False: no filter box. */
  filter?: boolean;
}

export function EventTable({ of, own, filter }: EventTableProps) {
  return (
    <Table
      label="events"
      of={of}
      columns={own ? OWN_COLUMNS : COLUMNS}
      rowKey={(event) => `${event.index}.${event.sequence}`}
      filter={filter}
      param="events-"
      empty={<Empty icon={Activity} title="No recent events" />}
    />
  );
}

export function EventList({ filter, ...events }: EventFilter & { filter?: boolean }) {
  const own = !!events.resource && !events.resource.endsWith("/");
  return <EventTable of={useEvents(events)} own={own} filter={filter} />;
}
