import { BellOff, Pencil, Send, Trash2 } from "lucide-react";
import { useState } from "react";
import { call, useApi, useCan } from "@/api";
import { type Column, Confirm, Empty, formatDuration, Menu, Message, Notice, Page, Table, timeColumn } from "@/ui";
import { keyOf, NAME, nameOf } from "@/ui/resource";
import { AddChannel, ChannelDialogs } from "./channel-form";
import { type Channel, SEVERITIES, serviceOf } from "./services";

type Row = Channel & { failure: string; deliveredAtMs?: string };

function sends({ spec }: Channel): string {
  if (Number(spec?.heartbeatIntervalMs)) return `A request every ${formatDuration(spec?.heartbeatIntervalMs)}`;
  const what = SEVERITIES.find(([id]) => id === (spec?.severity || "warning"))?.[1] ?? "";
  const only = [...(spec?.namespaces ?? []), ...(spec?.fabric ? ["nodes, coordinators and backups"] : [])];
  return only.length && spec?.severity !== "none" ? `${what} of ${only.join(", ")}` : what;
}

function Actions({ channel }: { channel: Channel }) {
  const { name } = nameOf(channel);
  const [open, setOpen] = useState<"edit" | "test" | "remove">();
  const close = () => setOpen(undefined);
  if (!useCan("PutNotificationChannel")) return null;
  return (
    <>
      <Menu
        small
        label={`Actions for channel ${name}`}
        items={[
          { label: "Send a test", icon: Send, onSelect: () => setOpen("test") },
          { label: "Edit", icon: Pencil, onSelect: () => setOpen("edit") },
          { label: "Remove", icon: Trash2, danger: true, onSelect: () => setOpen("remove") },
        ]}
      />
      {open && open !== "remove" && <ChannelDialogs channel={channel} test={open === "test"} onClose={close} />}
      {open === "remove" && (
        <Confirm
          title={`Remove channel ${name}`}
          action="Remove"
          danger
          done="Removed the channel"
          onConfirm={() => call("DeleteNotificationChannel", { name })}
          onClose={close}
        >
          <p>Nothing is sent to it any more, and its URL is deleted.</p>
        </Confirm>
      )}
    </>
  );
}

const COLUMNS: Column<Row>[] = [
  NAME,
  { header: "Service", width: 110, hide: "phone", value: serviceOf },
  { header: "Address", hide: "tablet", value: ({ address }) => address },
  { header: "Sends", wrap: true, value: sends },
  { header: "Workflows of", width: 150, hide: "tablet", value: ({ spec }) => spec?.workflowNamespaces.join(", ") },
  timeColumn("Last sent", ({ deliveredAtMs }) => deliveredAtMs),
  { header: "", width: 44, cell: (channel) => <Actions channel={channel} /> },
];

export function ChannelsPage() {
  const { data, error } = useApi("ListNotificationChannels", {});
  const deliveries = useApi("GetAlertStatus", {}).data?.deliveries;
  const rows = data?.channels.map((channel): Row => {
    const delivery = deliveries?.find((each) => each.channel === nameOf(channel).name);
    const failure = channel.heartbeatFailure || (Number(delivery?.failingSinceMs) ? delivery?.failure : "");
    return { ...channel, failure: failure ?? "", deliveredAtMs: delivery?.deliveredAtMs };
  });
  return (
    <Page
      title="Notifications"
      description="The channels that are told when a problem begins and when it ends."
      actions={<AddChannel primary />}
    >
      {rows?.map(
        (channel) =>
          channel.failure && (
            <Notice
              key={keyOf(channel)}
              tone="warn"
              title={`Channel ${nameOf(channel).name} fails, and is being retried`}
            >
              <Message text={channel.failure} />
            </Notice>
          ),
      )}
      <Table
        label="channels"
        of={{ data: rows, error }}
        columns={COLUMNS}
        rowKey={keyOf}
        sort="Name"
        empty={
          <Empty icon={BellOff} title="No channels">
            Nobody is told when a node is lost or a backup fails. Add ntfy, mail, a chat or a webhook.
          </Empty>
        }
      />
    </Page>
  );
}
