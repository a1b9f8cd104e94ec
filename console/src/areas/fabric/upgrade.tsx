// The fabric's upgrade, as `cloudlessctl upgrade --status` shows it.
import { type Schema, useApi, useCan } from "@/api";
import { Badge, Card, enumLabel, Link, Message, Meter, Notice, path, plural, Time, type Tone } from "@/ui";

type Machine = Schema<"MachineUpgrade">;

const MACHINES_MAX = 8;
const TONES: Record<string, Tone> = { Failed: "danger", Installing: "info", Transferring: "info", Excluded: "warn" };
const ORDER = ["Failed", "Installing", "Transferring", "Excluded", "Waiting", "Pending"];
const PHASES: Record<string, [Tone, string]> = {
  Stopped: ["danger", "Stopped"],
  Cancelled: ["neutral", "Cancelled"],
  Complete: ["ok", "Complete for the available machines"],
};

function useUpgrade() {
  return useApi("GetUpgrade", useCan("GetUpgrade") ? {} : null, { everyMs: 10_000 }).data?.status;
}

function MachineItem({ machine: { machine, version, state, message } }: { machine: Machine }) {
  const [kind, id = ""] = machine.split("/");
  return (
    <li className="upgrade-machine">
      {kind === "node" ? (
        <Link href={path`/nodes/${id}`} className="row-link">
          {id}
        </Link>
      ) : (
        <span className="row-link">Coordinator {id}</span>
      )}
      <span className="muted">{version}</span>
      <Badge tone={TONES[state]}>{state}</Badge>
      {message && <Message className="hint" text={message} />}
    </li>
  );
}

/** Nothing once every machine runs the release. */
export function UpgradeCard() {
  const { upgrade, machines = [], waitingFor } = useUpgrade() ?? {};
  const left = machines.filter(({ state }) => state !== "Done");
  if (!upgrade || !left.length) return null;
  left.sort((a, b) => ORDER.indexOf(a.state) - ORDER.indexOf(b.state));
  const phase = enumLabel(upgrade.phase, "UPGRADE_PHASE_");
  const [tone, text] = PHASES[phase] ?? ["info", phase];
  const done = machines.length - left.length;
  const note = upgrade.stop?.message || waitingFor;
  return (
    <Card title={`Upgrade to ${upgrade.release}`} actions={<Badge tone={tone}>{text}</Badge>} flush>
      <ul className="list">
        <li>
          <div className="grow">
            <Meter
              label="Upgraded machines"
              value={done}
              max={machines.length}
              tone={tone}
              text={`${done} of ${plural(machines.length, "machine")}`}
            />
            <p className="hint">
              Started <Time ms={upgrade.startedAtMs} />
            </p>
            {note && <Message text={note} />}
          </div>
        </li>
        {left.slice(0, MACHINES_MAX).map((machine) => (
          <MachineItem key={machine.machine} machine={machine} />
        ))}
        {left.length > MACHINES_MAX && (
          <li>
            <Message
              className="muted"
              text={`and ${left.length - MACHINES_MAX} more: \`cloudlessctl upgrade --status\` lists them`}
            />
          </li>
        )}
      </ul>
    </Card>
  );
}

export function NodeUpgrade({ id }: { id: string }) {
  const status = useUpgrade();
  const machine = status?.machines.find((each) => each.machine === `node/${id}`);
  if (!machine || machine.state === "Done") return null;
  return (
    <Notice
      tone={TONES[machine.state]}
      title={`Upgrade to ${status?.upgrade?.release}: ${machine.state.toLowerCase()}`}
    >
      {machine.message && <Message text={machine.message} />}
    </Notice>
  );
}
