import {
  BatteryCharging,
  BatteryFull,
  BatteryLow,
  BatteryMedium,
  Cloud,
  Cpu,
  Laptop,
  type LucideIcon,
  Monitor,
  Plug,
  Router,
  Server,
  Smartphone,
} from "lucide-react";
import { Badge, enumLabel, formatBytes, formatCpu, Meter, NONE, type Numeric, outOf, Stat, type Tone } from "@/ui";
import type { Node, NodeView } from "./use-nodes";

const CLASS_ICONS: Record<string, LucideIcon> = {
  Phone: Smartphone,
  Laptop,
  Desktop: Monitor,
  Server,
  Gateway: Router,
  VPS: Cloud,
};

export function deviceClass(node: Node): string {
  return enumLabel(node.device?.deviceClass, "DEVICE_CLASS_").replace("Vps", "VPS");
}

export function classIcon(node: Node): LucideIcon {
  return CLASS_ICONS[deviceClass(node)] ?? Cpu;
}

export function DeviceClass({ node }: { node: Node }) {
  const Icon = classIcon(node);
  return (
    <>
      <Icon className="muted" /> {deviceClass(node)}
    </>
  );
}

export function isReady(node: Node): boolean {
  return node.state === "NODE_STATE_READY";
}

/** The one fact that matters most about a node. */
export function nodeStatus({ node, replicas }: NodeView): [string, Tone] {
  if (node.state === "NODE_STATE_LOST") return ["Lost", "danger"];
  if (node.state === "NODE_STATE_UNREACHABLE") return ["Unreachable", "warn"];
  if (!isReady(node)) return [enumLabel(node.state, "NODE_STATE_"), "info"];
  if (node.draining) return replicas ? ["Draining", "info"] : ["Drained", "neutral"];
  if (node.cordoned) return ["Cordoned", "neutral"];
  if (node.device?.owner?.accepting === false) return ["Not accepting", "neutral"];
  return ["Ready", "ok"];
}

export function NodeBadge({ view }: { view: NodeView }) {
  const [text, tone] = nodeStatus(view);
  return <Badge tone={tone}>{text}</Badge>;
}

export function batteryPercent({ usage }: NodeView): number | undefined {
  return usage && usage.batteryPercent >= 0 ? usage.batteryPercent : undefined;
}

export function Power({ view }: { view: NodeView }) {
  const percent = batteryPercent(view);
  const mains = view.usage?.powerSource === "mains";
  if (percent === undefined) {
    return (
      <span className="muted">
        {mains ? (
          <>
            <Plug /> Mains
          </>
        ) : (
          NONE
        )}
      </span>
    );
  }
  const low = !mains && percent <= 20;
  const Icon = mains ? BatteryCharging : low ? BatteryLow : percent < 70 ? BatteryMedium : BatteryFull;
  return (
    <span className={low ? "text-warn" : undefined}>
      <Icon role="img" aria-label={mains ? "Charging" : "On battery"} /> {percent}%
    </span>
  );
}

type Resource = "cpuMillis" | "memoryBytes" | "storageBytes";

/** How much of the nodes' capacity is reserved. `used` is what the device uses, with its owner's own programs. */
export function Reserved(props: { name: string; nodes: NodeView[]; resource: Resource; used?: Numeric }) {
  const { name, nodes, resource, used } = props;
  const format = resource === "cpuMillis" ? formatCpu : formatBytes;
  const capacity = nodes.reduce((sum, { node }) => sum + Number(node.device?.capacity?.[resource] ?? 0), 0);
  const reserved = nodes.reduce((sum, view) => sum + Number(view.reserved?.[resource] ?? 0), 0);
  return (
    <Stat label={`${name} reserved`} value={outOf(format(reserved), format(capacity))}>
      <Meter label={`${name} reserved`} value={reserved} max={capacity} />
      {used !== undefined && `Device uses ${format(used)}`}
    </Stat>
  );
}

/** The CPU of the whole device, of which the capacity is the owner's share. */
function deviceCpuMillis({ device }: Node): number {
  return (Number(device?.capacity?.cpuMillis ?? 0) * 100) / (device?.owner?.sharePercent || 100);
}

/** The busy share of the device's CPU, with its owner's own programs. Undefined: the node is not connected. */
export function cpuLoad({ node, usage }: NodeView): number | undefined {
  return usage && Number(usage.cpuMillis) / (deviceCpuMillis(node) || Number.POSITIVE_INFINITY);
}

export function memoryReserved({ node, reserved }: NodeView): number | undefined {
  const capacity = Number(node.device?.capacity?.memoryBytes ?? 0);
  return capacity ? Number(reserved?.memoryBytes ?? 0) / capacity : undefined;
}

export function availability({ reliability }: Node): string | undefined {
  return reliability && `${reliability.availablePermille / 10}%`;
}
