// A read-only directed graph. Import it lazily: React Flow and dagre are large.
import {
  BaseEdge,
  type Edge,
  type EdgeProps,
  Handle,
  MarkerType,
  type Node,
  type NodeProps,
  Position,
  ReactFlow,
  useReactFlow,
} from "@xyflow/react";
import "@xyflow/react/dist/base.css";
import type { LucideIcon } from "lucide-react";
import { type KeyboardEvent, useEffect, useMemo, useState } from "react";
import type { Tone } from "../display";
import { Empty } from "../states";
import { useWidth, ZoomButtons } from "../zoom";
import "./graph.css";
import { type Link, pathThrough, place, type Shape } from "./layout";

export interface GraphNode extends Shape {
  title: string;
  detail: string;
  icon: LucideIcon;
  tone?: Tone;
}

interface GraphProps {
  label: string;
  nodes: GraphNode[];
  links: Link[];
  selected: string;
  onSelect(id: string): void;
  nodeWidth?: number;
  /** Where else to look, if the graph is too large to draw. */
  instead: string;
}

// The time of the layout grows much faster than the graph.
const NODES_MAX = 200;
const LINKS_MAX = 400;
const MARGIN = 24;
const HEIGHT_MAX = 620;
const LEGIBLE_SCALE = 0.4;
const FIT = { padding: `${MARGIN}px`, maxZoom: 1 } as const;

function Box({ data }: NodeProps<Node<{ node: GraphNode; group: boolean; chosen: boolean }>>) {
  const { title, detail, icon: Icon, tone = "neutral" } = data.node;
  return (
    <div className={`graph-node tone-${tone}`} data-group={data.group} data-chosen={data.chosen} title={title}>
      <Handle type="target" position={Position.Left} isConnectable={false} />
      <span className="graph-icon">
        <Icon />
      </span>
      <div className="grow">
        <p className="strong truncate">{title}</p>
        <p className="hint truncate">{detail}</p>
      </div>
      <Handle type="source" position={Position.Right} isConnectable={false} />
    </div>
  );
}

function Route({ data, markerEnd }: EdgeProps<Edge<{ path: string }>>) {
  return <BaseEdge path={data?.path ?? ""} markerEnd={markerEnd} interactionWidth={0} />;
}

/** With `focus`, it begins at that node instead of the whole graph. */
function Zoom({ frame, focus }: { frame: string; focus: string | undefined }) {
  const flow = useReactFlow();
  useEffect(() => {
    const timer = setTimeout(() => flow.fitView(focus ? { maxZoom: 0.7, nodes: [{ id: focus }] } : FIT), 50);
    return () => clearTimeout(timer);
  }, [frame]);
  return <ZoomButtons onIn={() => flow.zoomIn()} onOut={() => flow.zoomOut()} onFit={() => flow.fitView(FIT)} />;
}

const NODE_TYPES = { box: Box };
const EDGE_TYPES = { route: Route };

function Drawing({ label, nodes, links, selected, onSelect, nodeWidth = 168, width }: GraphProps & { width: number }) {
  // Chosen once, so that the graph does not turn when a panel opens beside it.
  const [direction] = useState<"TB" | "LR">(width < 560 ? "TB" : "LR");
  const shape = JSON.stringify([nodes.map(({ id, parent }) => ({ id, parent })), links]);
  const [layout, edges] = useMemo(() => {
    const [shapes, joined]: [Shape[], Link[]] = JSON.parse(shape);
    const placed = place(shapes, joined, direction, nodeWidth);
    const routed = [...placed.routes].map(([index, points]) => ({
      ...(joined[index] as Link),
      id: String(index),
      type: "route",
      zIndex: 20,
      data: { path: pathThrough(points) },
      markerEnd: { type: MarkerType.ArrowClosed, color: "var(--muted)", width: 18, height: 18 },
      domAttributes: { "aria-hidden": true },
    }));
    return [placed, routed] as const;
  }, [shape, direction, nodeWidth]);
  const boxes = nodes.flatMap((node): Node[] => {
    const box = layout.boxes.get(node.id);
    if (!box) return [];
    const size = { width: box.width, height: box.height };
    return [
      {
        id: node.id,
        type: "box",
        position: { x: box.x, y: box.y },
        ...size,
        measured: size,
        zIndex: box.group ? box.depth : 21,
        data: { node, group: box.group, chosen: node.id === selected },
        ariaRole: "button",
      },
    ];
  });
  const onKeyDown = (event: KeyboardEvent) => {
    const id = (event.target as HTMLElement).closest<HTMLElement>(".react-flow__node")?.dataset.id;
    if (id === undefined || !["Enter", " "].includes(event.key)) return;
    event.preventDefault();
    onSelect(id);
  };
  const scale = Math.min((width - 2 * MARGIN) / layout.width, 1);
  const legible = Math.min(scale, HEIGHT_MAX / layout.height) >= LEGIBLE_SCALE;
  const height = Math.min(Math.max(layout.height * (legible ? scale : 1) + 2 * MARGIN + 64, 260), HEIGHT_MAX);
  const focus =
    nodes.find(({ id }) => id === selected) ??
    nodes.find(({ tone }) => tone === "danger" || tone === "info") ??
    nodes[0];
  return (
    <div style={{ height }}>
      <ReactFlow
        aria-label={label}
        nodes={boxes}
        edges={edges}
        nodeTypes={NODE_TYPES}
        edgeTypes={EDGE_TYPES}
        onNodeClick={(_, node) => onSelect(node.id)}
        onKeyDown={onKeyDown}
        nodesDraggable={false}
        nodesConnectable={false}
        elementsSelectable={false}
        edgesFocusable={false}
        zoomOnScroll={false}
        preventScrolling={false}
        deleteKeyCode={null}
        zIndexMode="manual"
        minZoom={0.02}
        fitView
        fitViewOptions={FIT}
        ariaLabelConfig={{ "node.a11yDescription.default": "Press Enter to show the details." }}
      >
        <Zoom frame={`${width} ${layout.width} ${layout.height}`} focus={legible ? undefined : focus?.id} />
      </ReactFlow>
    </div>
  );
}

export default function Graph(props: GraphProps) {
  const [ref, width] = useWidth();
  const tooLarge = props.nodes.length > NODES_MAX || props.links.length > LINKS_MAX;
  return (
    <div ref={ref} className="graph">
      {tooLarge ? (
        <Empty title="The graph is too large to draw">
          The limit is {NODES_MAX} nodes and {LINKS_MAX} edges. {props.instead}
        </Empty>
      ) : (
        width > 0 && <Drawing {...props} width={width} />
      )}
    </div>
  );
}
