import { Info, ScrollText } from "lucide-react";
import { useEffect, useState } from "react";
import { type Schema, useApi, useNamespace } from "@/api";
import {
  Badge,
  Button,
  type Column,
  capitalize,
  Dialog,
  Empty,
  formatTime,
  IconButton,
  KeyValue,
  Page,
  SelectField,
  setParams,
  Table,
  TextField,
  Time,
  type Tone,
  useParam,
} from "@/ui";

type AuditRecord = Schema<"AuditRecord">;

const OUTCOMES: Record<string, Tone> = {
  ok: "ok",
  started: "info",
  denied: "danger",
  refused: "warn",
  failed: "danger",
};
const PAGE_SIZE = 100;

function Outcome({ record: { outcome } }: { record: AuditRecord }) {
  return <Badge tone={OUTCOMES[outcome]}>{outcome === "ok" ? "OK" : capitalize(outcome)}</Badge>;
}

function Details({ record }: { record: AuditRecord }) {
  const [open, setOpen] = useState(false);
  return (
    <>
      <IconButton icon={Info} label={`Details of record ${record.sequence}`} onClick={() => setOpen(true)} />
      {open && (
        <Dialog title={`Record ${record.sequence}`} onClose={() => setOpen(false)}>
          <KeyValue
            items={[
              ["Time", formatTime(record.timeMs)],
              ["Action", record.action],
              ["Outcome", <Outcome key="outcome" record={record} />],
              ["Reason", record.reason],
              ["Detail", record.detail],
              ["Actor", record.actor],
              ["Token", record.tokenId],
              ["Resource", record.resource],
              ["Namespace", record.namespace],
              ["Source", record.source],
              ["Coordinator", record.coordinator],
              ["Calls", record.count],
              ["Request ID", record.requestId],
              [
                "Hash",
                <span key="hash" className="mono">
                  {record.hash}
                </span>,
              ],
            ]}
          />
        </Dialog>
      )}
    </>
  );
}

const COLUMNS: Column<AuditRecord>[] = [
  { header: "Time", width: 88, cell: ({ timeMs }) => <Time ms={timeMs} /> },
  { header: "Action", cell: ({ action, count }) => (Number(count) > 1 ? `${action} ×${count}` : action) },
  { header: "Outcome", width: 92, cell: (record) => <Outcome record={record} /> },
  { header: "Actor", hide: "phone", cell: ({ actor }) => actor },
  { header: "Resource", hide: "phone", cell: ({ resource }) => resource || undefined },
  { header: "Namespace", width: 130, hide: "tablet", cell: ({ namespace }) => namespace || undefined },
  { header: "Source", width: 130, hide: "tablet", cell: ({ source }) => source || undefined },
  { header: "", width: 40, cell: (record) => <Details record={record} /> },
];

/** The server filters, so the value reaches the URL only when typing pauses. */
function TextFilter({ label, param, placeholder }: { label: string; param: string; placeholder: string }) {
  const [applied] = useParam(param);
  const [draft, setDraft] = useState<string>();
  useEffect(() => {
    if (draft === undefined) return;
    const timer = setTimeout(() => {
      setParams({ [param]: draft, page: "" });
      setDraft(undefined);
    }, 400);
    return () => clearTimeout(timer);
  }, [draft, param]);
  return <TextField label={label} placeholder={placeholder} value={draft ?? applied} onChange={setDraft} />;
}

export function AuditPage() {
  const { scope } = useNamespace();
  const [actor] = useParam("actor");
  const [action] = useParam("action");
  const [resource] = useParam("resource");
  const [outcome] = useParam("outcome");
  const [since] = useParam("since");
  const [pageToken, setPageToken] = useParam("page");
  const sinceMs = String(Date.parse(`${since}T00:00`) || 0);
  const filters = { actor: actor.trim(), action: action.trim(), resource: resource.trim(), outcome, sinceMs };
  const { data, error } = useApi(
    "ListAuditRecords",
    { ...scope, ...filters, pageToken, pageSize: PAGE_SIZE },
    { everyMs: pageToken ? false : 5000, keepPrevious: true },
  );
  const turnTo = (token: string) => {
    setPageToken(token);
    scrollTo(0, 0);
  };
  return (
    <Page title="Audit log" description="Writes, denials and reads of secrets, newest first. Filters match exactly.">
      <search className="field-row">
        <TextFilter label="Actor" param="actor" placeholder="user/ann" />
        <TextFilter label="Action" param="action" placeholder="ScaleWorkload" />
        <TextFilter label="Resource" param="resource" placeholder="workload/web" />
        <SelectField
          label="Outcome"
          value={outcome}
          options={[["", "Any"], ...Object.keys(OUTCOMES)]}
          onChange={(value) => setParams({ outcome: value, page: "" })}
        />
        <TextField
          label="Since"
          type="date"
          value={since}
          onChange={(value) => setParams({ since: value, page: "" })}
        />
      </search>
      <Table
        label="audit records"
        of={{ data: data?.records, error }}
        columns={COLUMNS}
        rowKey={({ sequence }) => sequence}
        filter={false}
        empty={<Empty icon={ScrollText} title={data?.nextPageToken ? "No recent records match" : "No records match"} />}
      />
      <div className="row">
        {pageToken && <Button onClick={() => turnTo("")}>Newest</Button>}
        {data?.nextPageToken && <Button onClick={() => turnTo(data.nextPageToken)}>Older</Button>}
      </div>
    </Page>
  );
}
