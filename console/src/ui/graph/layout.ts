// Places a directed graph in layers. A node that contains others is laid out first, and then counts as one large node.
import { graphlib, layout } from "@dagrejs/dagre";

export type Point = { x: number; y: number };
export type Box = Point & { width: number; height: number; group: boolean; depth: number };
export type Shape = { id: string; parent?: string };
export type Link = { source: string; target: string };
export type Layout = { boxes: Map<string, Box>; routes: Map<number, Point[]>; width: number; height: number };

const NODE_HEIGHT = 52;
const PADDING = 16;

/** `routes` are by the index of a link. A link between the members of different groups has none. */
export function place(shapes: Shape[], links: Link[], direction: "LR" | "TB", nodeWidth: number): Layout {
  const members = new Map<string, Shape[]>();
  for (const shape of shapes) members.set(shape.parent ?? "", [...(members.get(shape.parent ?? "") ?? []), shape]);

  function group(parent: string, depth: number): Layout {
    const graph = new graphlib.Graph({ multigraph: true });
    graph.setGraph({ rankdir: direction, nodesep: 20, ranksep: 44, edgesep: 12 });
    // Users choose the ids, and the library keeps them as keys of plain objects.
    const own = (members.get(parent) ?? []).map(({ id }, at) => ({
      id,
      key: `n${at}`,
      inner: members.has(id) ? group(id, depth + 1) : undefined,
    }));
    const keys = new Map(own.map(({ id, key }) => [id, key]));
    for (const { key, inner } of own) {
      const width = inner ? inner.width + 2 * PADDING : nodeWidth;
      graph.setNode(key, { width, height: NODE_HEIGHT + (inner ? inner.height + PADDING : 0) });
    }
    links.forEach(({ source, target }, index) => {
      const [from, to] = [keys.get(source), keys.get(target)];
      if (from && to) graph.setEdge(from, to, {}, String(index));
    });
    layout(graph);

    const { width = 0, height = 0 } = graph.graph();
    const result: Layout = { boxes: new Map(), routes: new Map(), width, height };
    for (const edge of graph.edges()) result.routes.set(Number(edge.name), graph.edge(edge).points);
    for (const { id, key, inner } of own) {
      const node = graph.node(key);
      const [x, y] = [node.x - node.width / 2, node.y - node.height / 2];
      result.boxes.set(id, { x, y, width: node.width, height: node.height, group: Boolean(inner), depth });
      const moved = <T extends Point>(point: T) => ({
        ...point,
        x: point.x + x + PADDING,
        y: point.y + y + NODE_HEIGHT,
      });
      for (const [member, box] of inner?.boxes ?? []) result.boxes.set(member, moved(box));
      for (const [index, route] of inner?.routes ?? []) result.routes.set(index, route.map(moved));
    }
    return result;
  }

  return group("", 0);
}

/** An SVG path through the points, with rounded bends. */
export function pathThrough(points: Point[]): string {
  return points
    .map((point, at) => {
      const next = points[at + 1];
      if (at === 0 || !next) return `${at === 0 ? "M" : "L"}${point.x},${point.y}`;
      const end = at === points.length - 2 ? next : { x: (point.x + next.x) / 2, y: (point.y + next.y) / 2 };
      return `Q${point.x},${point.y} ${end.x},${end.y}`;
    })
    .join("");
}
