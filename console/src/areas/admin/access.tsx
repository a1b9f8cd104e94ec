import { Ban, RefreshCw, Smartphone } from "lucide-react";
import { useState } from "react";
import { call, type Schema, useApi, useSession } from "@/api";
import { Badge, type Column, Confirm, Empty, Menu, Notice, Page, Table, TableCard, timeColumn } from "@/ui";
import { AddAccessDevice, LifetimeField } from "./access-form";
import { reachText } from "./belongings";

type Device = Schema<"AccessDevice"> & Omit<Schema<"AccessDeviceStatus">, "device">;
type Gateway = Schema<"AccessGateway">;

function Actions({ device }: { device: Device }) {
  const { name, owner, publicKey } = device;
  const [open, setOpen] = useState<"" | "renew" | "revoke">("");
  const [ttlMs, setTtlMs] = useState("0");
  const close = () => setOpen("");
  const namespaces = device.namespaces.filter((each) => each !== "*");
  const expires = Number(device.expiresAtMs) > 0;
  return (
    <>
      <Menu
        small
        label={`Actions for device ${name}`}
        items={[
          (device.own || Boolean(device.addedBy)) &&
            expires && { label: "Renew", icon: RefreshCw, onSelect: () => setOpen("renew") },
          { label: "Revoke", icon: Ban, danger: true, onSelect: () => setOpen("revoke") },
        ]}
      />
      {open === "renew" && (
        <Confirm
          title={`Renew ${name}`}
          action="Renew"
          done="Renewed the device"
          onConfirm={() => call("AddAccessDevice", { name, publicKey, namespaces, apps: device.apps, owner, ttlMs })}
          onClose={close}
        >
          <LifetimeField value={ttlMs} onChange={setTtlMs} />
        </Confirm>
      )}
      {open === "revoke" && (
        <Confirm
          title={`Revoke ${name}`}
          action="Revoke"
          danger
          done="Revoked the device"
          onConfirm={() => call("RevokeAccessDevice", { name, owner })}
          onClose={close}
        >
          <p>Its configuration stops working, and its open connections are cut off.</p>
        </Confirm>
      )}
    </>
  );
}

const DEVICE_COLUMNS: Column<Device>[] = [
  { header: "Name", value: ({ name }) => name },
  { header: "Owner", hide: "phone", value: ({ owner }) => owner },
  { header: "Address", hide: "tablet", value: ({ address }) => address },
  {
    header: "Reaches",
    wrap: true,
    value: ({ expired, reaches }) => (expired ? "Expired" : reachText(reaches)),
  },
  timeColumn("Last handshake", ({ lastHandshakeMs }) => lastHandshakeMs, { width: 150 }),
  timeColumn("Expires", ({ expiresAtMs }) => expiresAtMs),
  { header: "", width: 44, cell: (device) => <Actions device={device} /> },
];

const GATEWAY_COLUMNS: Column<Gateway>[] = [
  { header: "Node", value: ({ nodeId }) => nodeId },
  { header: "Endpoint", hide: "phone", value: ({ endpoint }) => endpoint },
  { header: "Public key", hide: "tablet", value: ({ publicKey }) => publicKey },
  { header: "Status", cell: ({ problem }) => problem || <Badge tone="ok">Ready</Badge> },
];

export function AccessPage() {
  const listed = useApi("ListAccessDevices", {});
  const devices = listed.data?.devices.flatMap(({ device, ...status }) => (device ? { ...device, ...status } : []));
  const gateways = listed.data?.gateways ?? [];
  const mayAdd = useSession().user.bindings.some(({ role }) => role === "ROLE_OPERATOR" || role === "ROLE_ADMIN");
  return (
    <Page
      title="Private access"
      description="Phones and laptops that reach services and private ingresses with the WireGuard app."
      actions={mayAdd && gateways.length > 0 && <AddAccessDevice />}
    >
      {mayAdd && listed.data && gateways.length === 0 && (
        <Notice>
          <p>
            There is no gateway yet. Choose a node that devices can reach:{" "}
            <code>cloudlessctl label node NODE access.cloudless.io/gateway=true</code>
          </p>
        </Notice>
      )}
      <Table
        label="devices"
        of={{ ...listed, data: devices }}
        columns={DEVICE_COLUMNS}
        rowKey={({ publicKey }) => publicKey}
        empty={<Empty icon={Smartphone} title="No phones or laptops" />}
      />
      {gateways.length > 0 && (
        <TableCard title="Gateways" rows={gateways} columns={GATEWAY_COLUMNS} rowKey={({ nodeId }) => nodeId} />
      )}
    </Page>
  );
}
