import { Link, withParams } from "@/ui";
import { classIcon, nodeStatus } from "./node-status";
import { PATH_KINDS, type Path, type PathKind } from "./paths";
import type { NodeView } from "./use-nodes";

const LEGEND: PathKind[] = ["direct", "punched", "relayed", "failed"];

/** Nodes on an ellipse, around `centre` if there is one. Coordinates are percentages of the map. */
export function NetworkMap({ centre, ring, paths }: { centre?: NodeView; ring: NodeView[]; paths: Path[] }) {
  // An odd ring has a node at its top but none at its bottom.
  const drop = ring.length % 2 ? (37 * (1 - Math.cos(Math.PI / ring.length))) / 2 : 0;
  const middle = 48 + (ring.length > 1 ? drop : 0);
  const places = new Map(
    ring.map((view, index) => {
      const angle = (2 * Math.PI * index) / ring.length - (ring.length === 2 ? Math.PI : Math.PI / 2);
      return [view.node.id, { view, x: 50 + 38 * Math.cos(angle), y: middle + 37 * Math.sin(angle) }];
    }),
  );
  if (centre) places.set(centre.node.id, { view: centre, x: 50, y: middle });
  return (
    <div className="map-frame">
      <div className="map">
        <svg aria-hidden="true">
          {paths.map(({ source, target, kind }) => {
            const [a, b] = [places.get(source), places.get(target)];
            const ends = { x1: `${a?.x}%`, y1: `${a?.y}%`, x2: `${b?.x}%`, y2: `${b?.y}%` };
            return (
              <line key={`${source} ${target}`} className={`edge-${kind} tone-${PATH_KINDS[kind][1]}`} {...ends} />
            );
          })}
        </svg>
        {[...places].map(([id, { view, x, y }]) => {
          const Icon = classIcon(view.node);
          const [status, tone] = nodeStatus(view);
          return (
            <Link
              key={id}
              href={withParams({ from: view === centre ? "" : id, page: "" })}
              className={`map-node tone-${tone}`}
              style={{ left: `${x}%`, top: `${y}%` }}
              title={`${id}: ${status}`}
              aria-current={view === centre}
            >
              <Icon />
              <span className="truncate">{id}</span>
            </Link>
          );
        })}
      </div>
      <ul className="map-legend" aria-label="Legend">
        {LEGEND.map((kind) => (
          <li key={kind}>
            <svg aria-hidden="true">
              <line className={`edge-${kind} tone-${PATH_KINDS[kind][1]}`} x1="0" x2="100%" y1="50%" y2="50%" />
            </svg>
            {PATH_KINDS[kind][0]}
          </li>
        ))}
      </ul>
    </div>
  );
}
