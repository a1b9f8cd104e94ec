import { Card, enumLabel, formatBytes, KeyValue, Labels, Tags, Time } from "@/ui";
import { availability, DeviceClass, Power } from "./node-status";
import type { Node, NodeView } from "./use-nodes";

const DAYS = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"];
const HOURS = Array.from({ length: 24 }, (_, hour) => hour);

function Presence({ permille }: { permille: number[] }) {
  const usual = permille.filter((share) => share >= 500).length;
  const seen = permille.filter((share) => share >= 0).length;
  return (
    <div
      className="presence"
      role="img"
      aria-label={`Usually online in ${usual} of ${seen} observed hours of the week`}
    >
      {DAYS.map((name, day) => [
        <span key={name}>{name}</span>,
        ...HOURS.map((hour) => {
          const share = permille[day * 24 + hour] ?? -1;
          const title = `${name} ${hour}:00 UTC: ${share < 0 ? "not observed" : `${share / 10}% online`}`;
          const background =
            share < 0 ? undefined : `color-mix(in srgb, var(--ok) ${share / 10}%, var(--border-strong))`;
          return <i key={`${name}${hour}`} title={title} style={{ background }} />;
        }),
      ])}
      <span />
      {["00 UTC", "06", "12", "18"].map((hour) => (
        <span key={hour} className="presence-hour">
          {hour}
        </span>
      ))}
    </div>
  );
}

function Reliability({ node }: { node: Node }) {
  const { reliability, presence } = node;
  return (
    <Card title="Reliability">
      <KeyValue
        items={[
          ["Available", availability(node)],
          ["Recent losses", reliability && (reliability.lossesMilli / 1000).toFixed(1)],
          ["Failed starts", reliability && (reliability.failedStartsMilli / 1000).toFixed(1)],
          ["First ready", <Time key="ready" ms={reliability?.firstReadyAtMs} />],
        ]}
      />
      {presence && presence.onlinePermille.length > 0 && <Presence permille={presence.onlinePermille} />}
    </Card>
  );
}

function OwnerTerms({ node }: { node: Node }) {
  const owner = node.device?.owner;
  if (!owner) return null;
  return (
    <Card title="Owner's terms">
      <KeyValue
        items={[
          ["Accepts work", owner.accepting ? "Yes" : `No: ${owner.notAcceptingReason}`],
          ["Share", owner.sharePercent > 0 && `${owner.sharePercent}% of CPU and memory`],
          ["Hours", owner.hours.join(", ") || "Always"],
          ["Battery floor", owner.batteryFloorPercent > 0 && `${owner.batteryFloorPercent}%`],
          ["Metered link", owner.allowMetered ? "Takes new work" : "Takes no new work"],
          ["Namespaces", owner.namespaces.join(", ") || "All"],
          ["Volume space", Number(owner.volumeBytes) > 0 && formatBytes(owner.volumeBytes)],
        ]}
      />
    </Card>
  );
}

function Gpus({ view }: { view: NodeView }) {
  const devices = view.node.device?.cdiDevices ?? [];
  if (devices.length === 0) return null;
  return (
    <Card title="GPUs">
      <KeyValue
        items={devices.map(({ name, model, memoryBytes }, index) => {
          const use = view.gpuUses.find((each) => each.name === name);
          const state = use ? (use.exclusive ? "Reserved" : `Shared by ${use.replicas}`) : "Free";
          const memory = Number(memoryBytes) > 0 && formatBytes(memoryBytes);
          return [`GPU ${index + 1}`, [state, model, memory, name].filter(Boolean).join(" · ")];
        })}
      />
    </Card>
  );
}

export function NodeDetails({ view }: { view: NodeView }) {
  const { node } = view;
  const { device, network } = node;
  const taints = node.taints.map(({ key, value, effect }) => `${key}=${value}: ${enumLabel(effect, "TAINT_EFFECT_")}`);
  const runtimes = device?.runtimes
    .filter(({ available }) => available)
    .map(({ name, version }) => `${name} ${version}`);
  return (
    <div className="columns">
      <div className="stack">
        <Card title="Device">
          <KeyValue
            items={[
              ["Class", <DeviceClass key="class" node={node} />],
              ["Power", <Power key="power" view={view} />],
              ["Host name", device?.hostname],
              ["System", device && [device.os, device.kernel, device.arch].filter(Boolean).join(" · ")],
              ["Agent", device?.agentVersion],
              ["Runtimes", runtimes?.join(", ")],
              !!device?.gpus && device.cdiDevices.length === 0 && ["GPUs", `${device.gpus} (not lent)`],
              ["Region and zone", [node.region, node.zone].filter(Boolean).join("/")],
              ["Labels", <Labels key="labels" labels={{ ...device?.labels, ...node.labels }} />],
              taints.length > 0 && ["Taints", <Tags key="taints" texts={taints} />],
              ["Enrolled", <Time key="enrolled" ms={node.enrolledAtMs} />],
              ["Certificate expires", <Time key="expires" ms={node.certificateExpiresAtMs} />],
            ]}
          />
        </Card>
        <Card title="Overlay">
          <KeyValue
            items={[
              ["Subnets", network?.subnets.join(", ")],
              ["Endpoints", network?.endpoints.join(", ")],
              ["Relay", network?.relays ? "Relays for other nodes" : "No"],
              ["Link", view.usage && (view.usage.metered ? "Metered" : "Not metered")],
            ]}
          />
        </Card>
      </div>
      <div className="stack">
        <Gpus view={view} />
        <Reliability node={node} />
        <OwnerTerms node={node} />
      </div>
    </div>
  );
}
