import "../fabric/add-device.css";
import { Download, Plus } from "lucide-react";
import { useState } from "react";
import { request, type Schema, useApi, useList, useSession } from "@/api";
import { Button, Checkbox, CodeBlock, Confirm, Dialog, Notice, SelectField, saveText, TextField, Time } from "@/ui";

interface Added {
  configuration: string;
  qrCode: string;
  warning: string;
  device: Schema<"AccessDevice">;
}

const DAY_MS = 86_400_000;
const LIFETIMES: [string, string][] = [
  ["0", "As long as my login allows"],
  [`${DAY_MS}`, "1 day"],
  [`${7 * DAY_MS}`, "7 days"],
  [`${30 * DAY_MS}`, "30 days"],
  [`${365 * DAY_MS}`, "1 year"],
];

export function LifetimeField(props: { value: string; onChange(ttlMs: string): void }) {
  return <SelectField label="Valid for" options={LIFETIMES} {...props} />;
}

interface Props {
  /** Another person, for whom an administrator adds it. */
  owner?: string;
  onClose(): void;
}

function DeviceForm({ owner, onAdded, onClose }: Props & { onAdded(added: Added): void }) {
  const gateways = useApi("ListAccessDevices", {}).data?.gateways.map(({ nodeId }) => nodeId) ?? [];
  const known = useList("ListApps", { allNamespaces: true }, (page) => page.apps).data ?? [];
  const forOther = useSession().user.actor !== owner && owner;
  const [apps, setApps] = useState<string[]>([]);
  const [name, setName] = useState("");
  const [namespaces, setNamespaces] = useState("");
  const [ttlMs, setTtlMs] = useState("0");
  const [gateway, setGateway] = useState("");
  const [endpoint, setEndpoint] = useState("");
  const [publicKey, setPublicKey] = useState("");
  const add = async () => {
    const body = {
      name: name.trim(),
      namespaces: namespaces.split(/[\s,]+/).filter(Boolean),
      apps,
      owner,
      ttlMs: Number(ttlMs),
      gateway,
      endpoint: endpoint.trim(),
      publicKey: publicKey.trim(),
    };
    onAdded(await request<Added>("POST", "/console/access", { body }));
  };
  const choices = gateways.map((id): [string, string] => [id, id]);
  return (
    <Confirm
      title={`Add a phone or laptop${forOther ? ` for ${forOther.replace(/^user\//, "")}` : ""}`}
      action="Add"
      stayOpen
      onConfirm={add}
      onClose={onClose}
    >
      <TextField label="Device name" placeholder="phone" value={name} onChange={setName} />
      {known.length > 0 && (
        <fieldset className="choices">
          <legend>Only these apps</legend>
          {known
            .map(({ metadata }) => `${metadata?.namespace}/${metadata?.name}`)
            .map((app) => (
              <Checkbox
                key={app}
                label={app.replace(/^default\//, "")}
                checked={apps.includes(app)}
                onChange={(on) => setApps(on ? [...apps, app] : apps.filter((each) => each !== app))}
              />
            ))}
        </fieldset>
      )}
      <TextField
        label="Namespaces"
        hint={
          forOther || apps.length > 0
            ? "It reaches everything in these, too."
            : "Empty: all in which you are an operator."
        }
        value={namespaces}
        onChange={setNamespaces}
      />
      <LifetimeField value={ttlMs} onChange={setTtlMs} />
      {choices.length > 1 && (
        <SelectField label="Gateway" value={gateway} onChange={setGateway} options={[["", "Any"], ...choices]} />
      )}
      <TextField
        label="Endpoint"
        placeholder="home.example.com"
        hint="Empty: the address that the gateway reports."
        value={endpoint}
        onChange={setEndpoint}
      />
      <TextField label="Public key" hint="Empty: a new key is made." value={publicKey} onChange={setPublicKey} />
    </Confirm>
  );
}

function Configuration({ added, onClose }: { added: Added; onClose(): void }) {
  const { configuration, qrCode, warning, device } = added;
  const footer = (
    <>
      <Button icon={Download} onClick={() => saveText("cloudless.conf", configuration, "application/octet-stream")}>
        Download
      </Button>
      <Button onClick={onClose}>Done</Button>
    </>
  );
  return (
    <Dialog title={`Connect ${device.name}`} wide onClose={onClose} footer={footer}>
      <p>
        {qrCode
          ? "Scan the code with the WireGuard app, or import the file. It contains a private key, and is not shown again."
          : "Add the device's private key, then import the file into the WireGuard app."}
      </p>
      <div className="invitation">
        <CodeBlock label="configuration" text={configuration} wrap />
        {qrCode && <img src={qrCode} alt="QR code of the configuration" />}
      </div>
      {Number(device.expiresAtMs) > 0 && (
        <Notice>
          Unless you renew it, the device expires <Time ms={device.expiresAtMs} />.
        </Notice>
      )}
      {warning && <Notice tone="warn">{warning}</Notice>}
    </Dialog>
  );
}

export function DeviceDialog(props: Props) {
  const [added, setAdded] = useState<Added>();
  return added ? <Configuration added={added} onClose={props.onClose} /> : <DeviceForm {...props} onAdded={setAdded} />;
}

export function AddAccessDevice() {
  const [open, setOpen] = useState(false);
  return (
    <>
      <Button variant="primary" icon={Plus} onClick={() => setOpen(true)}>
        Add phone or laptop
      </Button>
      {open && <DeviceDialog onClose={() => setOpen(false)} />}
    </>
  );
}
