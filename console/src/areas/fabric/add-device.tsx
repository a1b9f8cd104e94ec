import "./add-device.css";
import { Plus } from "lucide-react";
import { useState } from "react";
import { request, type Schema, useApi, useCan, useSession } from "@/api";
import { Button, CodeBlock, Confirm, Dialog, Link, Notice, path, SelectField, TextField, Time } from "@/ui";

interface Invitation {
  command: string;
  hostCommands: Record<string, string>;
  qrCode: string;
  limits: string[];
  token: Schema<"JoinToken">;
}

const SYSTEMS: Record<string, { label: string; instruction: string }> = {
  linux: {
    label: "Linux or Android",
    instruction: "Run this command on the device, or scan the code to copy it there.",
  },
  macos: { label: "macOS", instruction: "Run this command in Terminal. It creates a Linux guest with Lima." },
  windows: { label: "Windows", instruction: "Run this command in PowerShell. It creates a Linux guest with WSL." },
};

function parseLabels(text: string): Record<string, string> {
  const pairs = text.split(/[\s,]+/).filter(Boolean);
  return Object.fromEntries(
    pairs.map((pair) => {
      const at = pair.indexOf("=");
      if (at < 1) throw new Error(`the label \`${pair}\` must have the form key=value`);
      return [pair.slice(0, at), pair.slice(at + 1)];
    }),
  );
}

function InvitationForm({ onCreated, onClose }: { onCreated(invitation: Invitation): void; onClose(): void }) {
  const [node, setNode] = useState("");
  const [region, setRegion] = useState("");
  const [zone, setZone] = useState("");
  const [labels, setLabels] = useState("");
  const [archive, setArchive] = useState("");
  const [ttlMs, setTtlMs] = useState("900000");
  const { tokenId } = useSession().user;
  const lifetimes: [string, string][] = [
    ["900000", "15 minutes"],
    ["3600000", "1 hour"],
  ];
  if (!tokenId) lifetimes.push(["86400000", "1 day"]); // which needs a client certificate
  const create = async () => {
    const body = { node: node.trim(), region, zone, archive, labels: parseLabels(labels), ttlMs: Number(ttlMs) };
    onCreated(await request<Invitation>("POST", "/console/join", { body }));
  };
  return (
    <Confirm title="Add a device" action="Create join command" stayOpen onConfirm={create} onClose={onClose}>
      <TextField label="Node name" hint="Empty: the device's host name." value={node} onChange={setNode} />
      <div className="field-row">
        <TextField label="Region" value={region} onChange={setRegion} />
        <TextField label="Zone" value={zone} onChange={setZone} />
      </div>
      <TextField label="Labels" placeholder="room=attic, gpu=true" value={labels} onChange={setLabels} />
      <TextField
        label="Source archive"
        type="url"
        placeholder="https://example.org/cloudless.tar.gz"
        hint="Empty: the device downloads the fabric's release."
        value={archive}
        onChange={setArchive}
      />
      <SelectField label="Valid for" value={ttlMs} onChange={setTtlMs} options={lifetimes} />
    </Confirm>
  );
}

function InvitationDialog({ invitation, onClose }: { invitation: Invitation; onClose(): void }) {
  const { command, hostCommands, qrCode, limits, token } = invitation;
  const [system, setSystem] = useState("linux");
  const systems = ["linux", ...Object.keys(hostCommands)].map((name): [string, string] => [
    name,
    SYSTEMS[name]?.label ?? name,
  ]);
  const tokens = useApi("ListTokens", { pageSize: 1000 }).data?.tokens;
  const joined = tokens?.find(({ id }) => id === token.id)?.usedBy[0];
  return (
    <Dialog title="Add a device" wide onClose={onClose} footer={<Button onClick={onClose}>Done</Button>}>
      {systems.length > 1 && <SelectField label="System" value={system} onChange={setSystem} options={systems} />}
      <p>{SYSTEMS[system]?.instruction}</p>
      {limits.length > 0 && <Notice tone="warn">{limits.join(" ")}</Notice>}
      <div className="invitation">
        <CodeBlock label="join command" text={hostCommands[system] ?? command} wrap />
        {qrCode && system === "linux" && <img src={qrCode} alt="QR code of the join command" />}
      </div>
      {joined ? (
        <Notice tone="ok">
          <p>
            <Link href={path`/nodes/${joined}`}>{joined}</Link> has joined.
          </p>
        </Notice>
      ) : (
        <Notice>
          Waiting for the device. The command is a secret: it admits one device, and expires{" "}
          <Time ms={token.expiresAtMs} />.
        </Notice>
      )}
    </Dialog>
  );
}

export function AddDevice({ variant = "primary", label }: { variant?: "primary" | "default"; label?: string }) {
  const [step, setStep] = useState<"closed" | "form" | Invitation>("closed");
  const allowed = useCan("CreateToken");
  const close = () => setStep("closed");
  if (!allowed) return null;
  return (
    <>
      <Button variant={variant} icon={label ? undefined : Plus} onClick={() => setStep("form")}>
        {label ?? "Add device"}
      </Button>
      {step === "form" && <InvitationForm onCreated={setStep} onClose={close} />}
      {typeof step === "object" && <InvitationDialog invitation={step} onClose={close} />}
    </>
  );
}
