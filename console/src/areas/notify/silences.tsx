import { BellRing, Plus } from "lucide-react";
import { useState } from "react";
import { call, type Schema, useAction, useApi, useCan } from "@/api";
import { Button, type Column, Confirm, Empty, Page, SelectField, Table, TextField, timeColumn } from "@/ui";

type Silence = Schema<"Silence">;
type Filters = Pick<Silence, "namespace" | "kind" | "name" | "reason">;

const HOUR_MS = 3_600_000;
const HOURS: [string, string][] = [
  ["1", "1 hour"],
  ["8", "8 hours"],
  ["24", "1 day"],
  ["168", "7 days"],
  ["720", "30 days"],
];
const KINDS = ["app", "workload", "node", "volume", "ingress", "workflow", "backup", "coordinator"];
const ANY: Filters = { namespace: "", kind: "", name: "", reason: "" };

function describe({ namespace, kind, name, reason }: Filters): string {
  const subject = kind && (name ? `of ${kind} ${name}` : `of any ${kind}`);
  return [reason || "All problems", subject, namespace && `in ${namespace}`].filter(Boolean).join(" ");
}

export function SilenceForm({ initial = ANY, onClose }: { initial?: Filters; onClose(): void }) {
  const [filters, setFilters] = useState(initial);
  const [hours, setHours] = useState("8");
  const [comment, setComment] = useState("");
  const field = (key: keyof Filters) => ({
    value: filters[key],
    onChange: (text: string) => setFilters({ ...filters, [key]: text.trim() }),
  });
  const { namespace, kind, reason } = filters;
  const chosen = { namespace, kind, name: kind && filters.name, reason };
  return (
    <Confirm
      title="Add a silence"
      action="Silence"
      done="Added the silence"
      onConfirm={() => call("CreateSilence", { ...chosen, comment, durationMs: String(Number(hours) * HOUR_MS) })}
      onClose={onClose}
    >
      <div className="field-row">
        <SelectField
          label="Kind"
          options={[["", "Any"], ...new Set([...KINDS, initial.kind].filter(Boolean))]}
          {...field("kind")}
        />
        <TextField label="Name" placeholder="Any" disabled={!kind} {...field("name")} value={chosen.name} />
      </div>
      <div className="field-row">
        <TextField label="Namespace" placeholder="Any" {...field("namespace")} />
        <TextField label="Reason" placeholder="Any" {...field("reason")} />
      </div>
      <SelectField label="Duration" value={hours} options={HOURS} onChange={setHours} />
      <TextField label="Comment" maxLength={200} value={comment} onChange={setComment} />
      <p>
        Holds back: <span className="strong">{describe(chosen)}</span>. A problem that lasts longer is sent then.
      </p>
    </Confirm>
  );
}

function End({ silence: { id } }: { silence: Silence }) {
  const end = useAction("DeleteSilence", { done: "Ended the silence" });
  if (!useCan("DeleteSilence")) return null;
  return (
    <Button small busy={end.isPending} onClick={() => end.mutate({ id })}>
      End
    </Button>
  );
}

const COLUMNS: Column<Silence>[] = [
  { header: "Holds back", wrap: true, value: describe },
  { header: "Comment", wrap: true, hide: "phone", value: ({ comment }) => comment },
  { header: "Created by", width: 160, hide: "tablet", value: ({ createdBy }) => createdBy },
  timeColumn("Ends", ({ endsAtMs }) => endsAtMs, { width: 80, hide: undefined }),
  { header: "", width: 76, cell: (silence) => <End silence={silence} /> },
];

export function SilencesPage() {
  const { data, error } = useApi("GetAlertStatus", {});
  const [adding, setAdding] = useState(false);
  const add = useCan("CreateSilence") && (
    <Button variant="primary" icon={Plus} onClick={() => setAdding(true)}>
      Add silence
    </Button>
  );
  return (
    <Page title="Silences" description="They hold back notifications for a time, as during maintenance." actions={add}>
      <Table
        label="silences"
        of={{ data: data?.silences, error }}
        columns={COLUMNS}
        rowKey={({ id }) => id}
        sort="Ends"
        empty={<Empty icon={BellRing} title="No silences" />}
      />
      {adding && <SilenceForm onClose={() => setAdding(false)} />}
    </Page>
  );
}
