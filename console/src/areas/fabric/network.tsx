import { ChevronLeft, ChevronRight, Waypoints } from "lucide-react";
import { type Schema, useApi, useLive } from "@/api";
import {
  Async,
  Badge,
  Button,
  Card,
  type Column,
  capitalize,
  Empty,
  formatCount,
  Page,
  plural,
  SearchInput,
  setParams,
  Table,
  useParam,
} from "@/ui";
import { NetworkMap } from "./network-map";
import { isReady } from "./node-status";
import { PATH_KINDS, type Path, usePaths } from "./paths";
import type { NodeView } from "./use-nodes";

// Up to this many nodes, the map shows every pair. Above it, the paths from one node to one page of its peers.
const MESH_NODES_MAX = 8;
const PEERS_PER_PAGE = 12;

function roundTripMs({ found }: Path): number | undefined {
  return Number(found?.rttUs) / 1000 || undefined;
}

function columns(nodes: NodeView[], coordinators: Schema<"Coordinator">[]): Column<Path>[] {
  const relayName = (address: string) =>
    nodes.find(({ node }) => node.network?.endpoints.includes(address))?.node.id ??
    coordinators.find(({ apiAddresses }) => apiAddresses.includes(address))?.id ??
    address;
  return [
    { header: "From", value: ({ source }) => source },
    { header: "To", value: ({ target }) => target },
    {
      header: "Path",
      width: 136,
      value: ({ kind }) => PATH_KINDS[kind][0],
      cell: ({ kind, error }) => (
        <Badge tone={PATH_KINDS[kind][1]} title={error}>
          {PATH_KINDS[kind][0]}
        </Badge>
      ),
    },
    {
      header: "Details",
      width: 300,
      hide: "phone",
      wrap: true,
      value: ({ found, error = "" }) =>
        found?.relay ? `Through ${relayName(found.relay)}` : (found?.endpoint ?? capitalize(error)),
    },
    {
      header: "Round trip",
      width: 104,
      align: "right",
      hide: "phone",
      value: roundTripMs,
      cell: (path) => roundTripMs(path) && `${roundTripMs(path)?.toFixed(1)} ms`,
    },
  ];
}

function Overlay({ nodes }: { nodes: NodeView[] }) {
  const [from] = useParam("from");
  const [search] = useParam("node");
  const [pageText, setPage] = useParam("page", "1");
  const coordinators = useApi("ListCoordinators", {}, { everyMs: false }).data?.coordinators;
  const members = nodes.filter(({ node }) => node.network?.endpoints.length);
  const matching = members.filter(({ node }) => node.id.includes(search.trim().toLowerCase()));
  const centre =
    members.find(({ node }) => node.id === from) ??
    (matching.length > MESH_NODES_MAX ? (matching.find(({ node }) => isReady(node)) ?? matching[0]) : undefined);
  const peers = matching.filter((view) => view !== centre);
  const pages = Math.max(Math.ceil(peers.length / PEERS_PER_PAGE), 1);
  const page = Math.min(Math.max(Math.floor(Number(pageText)) || 1, 1), pages);
  const ring = peers.slice((page - 1) * PEERS_PER_PAGE, page * PEERS_PER_PAGE);
  const ready = ring.filter(({ node }) => isReady(node)).map(({ node }) => node.id);
  const paths = usePaths(
    centre
      ? ready.filter(() => isReady(centre.node)).map((id) => [centre.node.id, id])
      : ready.flatMap((source, index) => ready.slice(index + 1).map((target): [string, string] => [source, target])),
  );
  if (members.length < 2) {
    return (
      <Card>
        <Empty icon={Waypoints} title="No paths to show">
          The overlay has {plural(members.length, "node")}. Paths appear when two nodes have joined it.
        </Empty>
      </Card>
    );
  }
  const controls = (
    <>
      {members.length > MESH_NODES_MAX && (
        <SearchInput label="Filter nodes" value={search} onChange={(node) => setParams({ node, page: "" })} />
      )}
      {pages > 1 && (
        <span className="row">
          <Button
            small
            icon={ChevronLeft}
            aria-label="Previous peers"
            disabled={page === 1}
            onClick={() => setPage(`${page - 1}`)}
          />
          <span className="muted">
            {page} of {formatCount(pages)}
          </span>
          <Button
            small
            icon={ChevronRight}
            aria-label="Next peers"
            disabled={page === pages}
            onClick={() => setPage(`${page + 1}`)}
          />
        </span>
      )}
      {centre && matching.length <= MESH_NODES_MAX && (
        <Button small onClick={() => setParams({ from: "" })}>
          Show all pairs
        </Button>
      )}
    </>
  );
  return (
    <>
      <Card title={centre ? `Paths from ${centre.node.id}` : "All pairs"} actions={controls} flush>
        <NetworkMap centre={centre} ring={ring} paths={paths} />
      </Card>
      <Table
        label="paths"
        of={{ data: paths }}
        columns={columns(nodes, coordinators ?? [])}
        rowKey={({ source, target }) => `${source} ${target}`}
        filter={false}
        empty={<Empty icon={Waypoints} title="No two of these nodes are ready" />}
      />
    </>
  );
}

export function NetworkPage() {
  return (
    <Page title="Network" description="How nodes reach each other over the overlay. Select a node to see its paths.">
      <Async of={useLive("WatchNodes", {})}>{(nodes) => <Overlay nodes={nodes as NodeView[]} />}</Async>
    </Page>
  );
}
