// Adds or changes a channel. A new URL is tested at once, because a wrong one would fail only when it is needed.
import { useMutation } from "@tanstack/react-query";
import { Plus } from "lucide-react";
import { useEffect, useState } from "react";
import { call, request, useCan } from "@/api";
import { resolve } from "@/api/client";
import {
  Button,
  Checkbox,
  CodeBlock,
  Confirm,
  Dialog,
  ErrorNotice,
  formatDuration,
  Notice,
  SelectField,
  TextField,
} from "@/ui";
import { type Channel, SERVICES, SEVERITIES, serviceOf } from "./services";

const INTERVALS_MS = ["60000", "300000", "900000", "3600000"];

const words = (text: string) => text.split(/[\s,]+/).filter(Boolean);

interface Tested {
  channel: Channel;
  signingSecret?: string;
}

function TestDialog({ channel, signingSecret, onEdit, onClose }: Tested & { onEdit(): void; onClose(): void }) {
  const name = channel.metadata?.name ?? "";
  const { verb, path } = resolve("TestNotificationChannel", { name });
  // Not `call`, whose retries could send the message again.
  const test = useMutation({ mutationFn: () => request(verb, path, { body: {} }) });
  useEffect(() => test.mutate(), []);
  const footer = (
    <>
      {test.isError && <Button onClick={onEdit}>Edit</Button>}
      <Button busy={test.isPending} onClick={() => test.mutate()}>
        Test again
      </Button>
      <Button variant="primary" onClick={onClose}>
        Done
      </Button>
    </>
  );
  return (
    <Dialog title={`Channel ${name} (${serviceOf(channel)})`} footer={footer} onClose={onClose}>
      <div role="status">
        {test.isPending && <Notice>Sending a test…</Notice>}
        {test.isSuccess && <Notice tone="ok">The service accepted the test. Check that it has arrived.</Notice>}
        {test.isError && <p>The channel is saved, but the test failed.</p>}
      </div>
      <ErrorNotice error={test.error} />
      {signingSecret && (
        <>
          <p>The receiver verifies each request with this secret. Copy it now.</p>
          <CodeBlock label="signing secret" text={signingSecret} wrap />
        </>
      )}
    </Dialog>
  );
}

interface FormProps {
  /** Absent: a new one. */
  channel?: Channel;
  /** `tested` is absent if the URL is unchanged. */
  onSaved(tested?: Tested): void;
  onClose(): void;
}

function ChannelForm({ channel, onSaved, onClose }: FormProps) {
  const spec = channel?.spec;
  const [expectedRevision] = useState(channel?.revision ?? "0");
  const [service, setService] = useState(channel?.service ?? "ntfy");
  const [name, setName] = useState(channel?.metadata?.name ?? "");
  const [url, setUrl] = useState("");
  const [severity, setSeverity] = useState(spec?.severity || "warning");
  const [limited, setLimited] = useState(!!(spec?.fabric || spec?.namespaces.length));
  const [namespaces, setNamespaces] = useState(spec?.namespaces.join(", ") ?? "");
  const [fabric, setFabric] = useState(spec?.fabric ?? false);
  const [workflows, setWorkflows] = useState(spec?.workflowNamespaces.join(", ") ?? "");
  const [intervalMs, setIntervalMs] = useState(String(Number(spec?.heartbeatIntervalMs ?? 0) || 300_000));
  const heartbeat = service === "heartbeat";
  const { example, hint = "" } = SERVICES[service] ?? {};
  const save = async () => {
    const only = limited && { namespaces: words(namespaces), fabric };
    if (!heartbeat && only && !only.namespaces.length && !fabric) {
      throw new Error("name a namespace, or include the fabric's own problems");
    }
    const routes = { severity, ...only, workflowNamespaces: words(workflows) };
    const put = { name: name.trim() || service, url: url.trim(), expectedRevision };
    const saved = await call("PutNotificationChannel", {
      ...put,
      spec: heartbeat ? { heartbeatIntervalMs: intervalMs } : routes,
    });
    onSaved(put.url && saved.channel ? { ...saved, channel: saved.channel } : undefined);
  };
  return (
    <Confirm
      title={channel ? `Edit channel ${name}` : "Add a channel"}
      action={url || !channel ? "Save and test" : "Save"}
      stayOpen
      onConfirm={save}
      onClose={onClose}
    >
      {!channel && (
        <div className="field-row">
          <SelectField
            label="Service"
            value={service}
            options={Object.entries(SERVICES).map(([id, { label }]) => [id, label])}
            onChange={setService}
          />
          <TextField label="Name" placeholder={service} value={name} onChange={setName} />
        </div>
      )}
      <TextField
        label="URL"
        required={!channel}
        placeholder={channel ? "Unchanged" : undefined}
        hint={
          <>
            Such as <code>{example}</code>. {hint} The URL is stored encrypted, and never shown.
          </>
        }
        value={url}
        onChange={setUrl}
      />
      {heartbeat ? (
        <SelectField
          label="Request it every"
          value={intervalMs}
          options={[...new Set([...INTERVALS_MS, intervalMs])].map((ms) => [ms, formatDuration(ms)])}
          onChange={setIntervalMs}
        />
      ) : (
        <>
          <SelectField label="Send" value={severity} options={SEVERITIES} onChange={setSeverity} />
          <Checkbox label="Only for some namespaces" checked={limited} onChange={setLimited} />
          {limited && (
            <>
              <TextField label="Namespaces" placeholder="shop, billing" value={namespaces} onChange={setNamespaces} />
              <Checkbox label="Also for nodes, coordinators and backups" checked={fabric} onChange={setFabric} />
            </>
          )}
          <TextField
            label="Workflows that may send to it"
            hint="Their namespaces, or * for all. Empty: none."
            value={workflows}
            onChange={setWorkflows}
          />
        </>
      )}
    </Confirm>
  );
}

/** The form and the test, each of which can lead to the other. Without a channel, it adds one. */
export function ChannelDialogs(props: { channel?: Channel; test?: boolean; onClose(): void }) {
  const { onClose } = props;
  const [{ channel, signingSecret }, setSaved] = useState<Partial<Tested>>({ channel: props.channel });
  const [testing, setTesting] = useState(props.test);
  const onSaved = (tested?: Tested) => {
    if (!tested) return onClose();
    setSaved(tested);
    setTesting(true);
  };
  return testing && channel ? (
    <TestDialog channel={channel} signingSecret={signingSecret} onEdit={() => setTesting(false)} onClose={onClose} />
  ) : (
    <ChannelForm channel={channel} onSaved={onSaved} onClose={onClose} />
  );
}

export function AddChannel({ primary }: { primary?: boolean }) {
  const [open, setOpen] = useState(false);
  if (!useCan("PutNotificationChannel")) return null;
  return (
    <>
      <Button variant={primary ? "primary" : "default"} icon={primary ? Plus : undefined} onClick={() => setOpen(true)}>
        Add channel
      </Button>
      {open && <ChannelDialogs onClose={() => setOpen(false)} />}
    </>
  );
}
