// Buckets are polled, because a watch does not report changes of their size.
import { Archive, Lock } from "lucide-react";
import { type Output, type Schema, useApi, useList, useNamespace, usePermissions } from "@/api";
import {
  Async,
  Card,
  type Column,
  capitalize,
  Empty,
  formatBytes,
  formatCount,
  KeyValue,
  Loading,
  Notice,
  numberColumn,
  Page,
  plural,
  Stat,
  Tabs,
  Time,
} from "@/ui";
import {
  CREATED,
  hrefIn,
  ListPage,
  metadataRows,
  NAME,
  NAMESPACE,
  nameOf,
  type ResourceName,
  type Status,
  StatusBadge,
} from "@/ui/resource";
import { ObjectBrowser } from "./objects";

type Bucket = Schema<"Bucket">;
type Health = Output<"GetBucketHealth">;

function condition({ health, holders, replicationFactor }: Health): Status {
  if (Number(health?.lost)) return ["danger", "Data lost"];
  if (Number(health?.unavailable)) return ["danger", "Unavailable"];
  return Number(health?.degraded) || holders < replicationFactor ? ["warn", "Degraded"] : ["ok", "Healthy"];
}

/** What is wrong, and what to do. Empty if nothing is. */
function healthWarning({ health, holders, replicationFactor }: Health): string {
  if (Number(health?.lost))
    return `No node has ${formatCount(health?.lost)} of its ${plural(health?.chunks, "chunk")}.`;
  if (Number(health?.unavailable))
    return `${plural(health?.unavailable, "chunk")} cannot be read until a node returns.`;
  if (holders < replicationFactor) {
    return `Each of its ${plural(replicationFactor, "copy", "copies")} needs a storage node of its own, and the fabric has ${holders}.`;
  }
  return Number(health?.degraded)
    ? `${plural(health?.degraded, "chunk")} lack a copy. Repair is ${Number(health?.pending) ? "at work" : "waiting"}.`
    : "";
}

/** Whether one coordinator holds all metadata, without which no object can be read. */
function useSoleCoordinator(): boolean {
  const { data } = useApi("GetStatus", { omitStateHash: true }, { everyMs: 60_000 });
  return data?.coordinators.length === 1 && data.storeEngine !== "etcd";
}

function Durability({ bucket }: { bucket: Bucket }) {
  const { data } = useApi("GetBucketHealth", nameOf(bucket), { everyMs: 15_000 });
  const sole = useSoleCoordinator();
  if (!data?.health) return null;
  const { chunks, survives } = data.health;
  return (
    <>
      <StatusBadge status={condition(data)} />{" "}
      {Number(chunks) > 0 && survives >= 0 && (
        <span className="muted hide-phone">
          survives {plural(survives, "node loss", "node losses")}
          {sole && ", but not the coordinator's"}
        </span>
      )}
    </>
  );
}

function amountColumn(header: string, field: "objects" | "sizeBytes", format: typeof formatCount) {
  const amount = ({ status }: Bucket) => status?.[field];
  return numberColumn(header, amount, { cell: (bucket) => format(amount(bucket)), width: 96 });
}

const COLUMNS: Column<Bucket>[] = [
  NAME,
  NAMESPACE,
  { header: "Durability", cell: (bucket) => <Durability bucket={bucket} /> },
  { header: "Copies", value: (bucket) => bucket.spec?.replicationFactor, width: 76, align: "right", hide: "tablet" },
  { ...amountColumn("Objects", "objects", formatCount), hide: "phone" },
  amountColumn("Size", "sizeBytes", formatBytes),
  CREATED,
];

export function BucketsPage() {
  return (
    <ListPage
      title="Buckets"
      description="S3-compatible storage, with copies on several nodes."
      icon={Archive}
      of={useList("ListBuckets", useNamespace().scope, (page) => page.buckets)}
      columns={COLUMNS}
      href={hrefIn("buckets")}
    >
      A bucket stores objects on several nodes. Create one with <code>cloudlessctl bucket create</code>.
    </ListPage>
  );
}

function Stats({ bucket: { spec, status }, answer }: { bucket: Bucket; answer: Health | undefined }) {
  const { chunks, survives = 0, survivesWithAbsent = 0 } = answer?.health ?? {};
  const stored = Number(chunks) > 0;
  const sole = useSoleCoordinator();
  return (
    <div className="stats">
      <Stat label="Objects" value={formatCount(status?.objects)}>
        {plural(status?.versions, "earlier version")}
      </Stat>
      <Stat label="Size" value={formatBytes(status?.sizeBytes)}>
        {Number(spec?.quotaBytes) ? `of ${formatBytes(spec?.quotaBytes)}` : "no quota"}
      </Stat>
      <Stat label="Copies" value={spec?.replicationFactor}>
        {plural(status?.storageNodes, "storage node")}
      </Stat>
      <Stat
        label="Survives"
        value={
          stored && survives >= 0 ? (
            <>
              {survives} <small>node {survives === 1 ? "loss" : "losses"}</small>
            </>
          ) : (
            "–"
          )
        }
      >
        {!stored
          ? "no chunks are stored"
          : survivesWithAbsent > survives
            ? `${survivesWithAbsent} once absent nodes return`
            : plural(chunks, "chunk")}
        {stored && sole && "; not the loss of the only coordinator"}
      </Stat>
    </div>
  );
}

function Details({ bucket, answer }: { bucket: Bucket; answer: Health | undefined }) {
  const { spec, status, metadata } = bucket;
  const health = answer?.health;
  const endpoints = useApi("ListS3Endpoints", { namespace: metadata?.namespace }, { everyMs: 30_000 }).data?.endpoints;
  const idle = Number(health?.degraded) ? "Waiting" : "Idle";
  return (
    <div className="columns">
      <Card title="Bucket">
        <KeyValue
          items={[
            ["Namespace", metadata?.namespace],
            ["Storage class", capitalize(spec?.storageClass ?? "")],
            ["Versioning", capitalize(spec?.versioning || "off")],
            ["Incomplete uploads", formatCount(status?.uploads)],
            ["S3 endpoints", endpoints?.join(", ")],
            ...metadataRows(bucket),
          ]}
        />
      </Card>
      <Card title="Durability">
        <KeyValue
          items={[
            ["Chunks", formatCount(health?.chunks)],
            ["Degraded", formatCount(health?.degraded)],
            ["Unavailable", formatCount(health?.unavailable)],
            ["Lost", formatCount(health?.lost)],
            ["Recoded 4+2", formatCount(health?.recoded)],
            ["Repair", Number(health?.pending) ? `Working on ${plural(health?.pending, "chunk")}` : idle],
            ["Counted", <Time key="counted" ms={answer?.surveyedAtMs} />],
          ]}
        />
        <p className="hint">Small objects are stored with the coordinators' metadata, and have no chunks.</p>
      </Card>
    </div>
  );
}

function Objects({ namespace, name }: ResourceName) {
  const allowed = usePermissions(namespace);
  if (!allowed) return <Loading />;
  if (allowed.has("IssueBucketKey")) return <ObjectBrowser namespace={namespace} bucket={name} />;
  return (
    <Card>
      <Empty icon={Lock} title="You may not see the objects">
        Reading a bucket's data needs the operator role.
      </Empty>
    </Card>
  );
}

export function BucketPage({ namespace, name }: ResourceName) {
  const { data, error } = useApi("GetBucket", { namespace, name });
  const answer = useApi("GetBucketHealth", data ? { namespace, name } : null).data;
  return (
    <Page
      title={name}
      crumbs={[["Buckets", "/buckets"]]}
      badge={answer && !error && <StatusBadge status={condition(answer)} />}
    >
      <Async of={{ data: data?.bucket, error }}>
        {(bucket) => (
          <>
            <Stats bucket={bucket} answer={answer} />
            {answer && healthWarning(answer) && <Notice tone={condition(answer)[0]}>{healthWarning(answer)}</Notice>}
            <Tabs
              tabs={[
                { label: "Objects", content: <Objects namespace={namespace} name={name} /> },
                { label: "Details", content: <Details bucket={bucket} answer={answer} /> },
              ]}
            />
          </>
        )}
      </Async>
    </Page>
  );
}
