import { Plus, ShieldCheck } from "lucide-react";
import { useState } from "react";
import { call, type Schema, useApi, useCan, useList, useNamespace } from "@/api";
import {
  Async,
  Badge,
  Button,
  Card,
  type Column,
  Confirm,
  capitalize,
  enumLabel,
  KeyValue,
  LinkButton,
  navigate,
  Page,
  path,
  Time,
  type Tone,
  timeColumn,
} from "@/ui";
import { ListPage, NAME } from "@/ui/resource";

type Policy = Schema<"Policy">;

const EFFECT_TONES: Record<string, Tone> = { Allow: "ok", Deny: "danger", Audit: "warn" };

const COLUMNS: Column<Policy>[] = [
  NAME,
  { header: "Scope", width: 130, value: ({ metadata }) => metadata?.namespace || "Whole fabric" },
  { header: "Description", width: 440, hide: "tablet", value: ({ spec }) => spec?.description },
  { header: "Rules", width: 70, align: "right", hide: "phone", value: ({ spec }) => spec?.rules.length },
  timeColumn("Updated", ({ updatedAtMs }) => updatedAtMs),
];

function policyPath({ metadata }: Policy): string {
  return metadata?.namespace
    ? path`/policies/${metadata.namespace}/${metadata.name}`
    : path`/policies/${metadata?.name}`;
}

export function PoliciesPage() {
  return (
    <ListPage
      title="Policies"
      description="Rules that admit, deny or audit workloads."
      actions={
        useCan("PutPolicy") && (
          <LinkButton icon={Plus} href="/deploy">
            Apply a manifest
          </LinkButton>
        )
      }
      icon={ShieldCheck}
      of={useList("ListPolicies", useNamespace().scope, (page) => page.policies)}
      columns={COLUMNS}
      href={policyPath}
    >
      A manifest of kind <code>Policy</code> restricts the images, privileges and resources of workloads.
    </ListPage>
  );
}

/** The fields that are set, as [dotted name, value]. A condition without fields selects everything of its type. */
function settings(message: object, prefix = ""): [string, string][] {
  return Object.entries(message).flatMap(([key, value]): [string, string][] => {
    const name = prefix + key;
    if (Array.isArray(value)) {
      const items = value.map((item) => (typeof item === "object" ? JSON.stringify(item) : item));
      return items.length ? [[name, items.join(", ")]] : [];
    }
    if (typeof value !== "object") return value && value !== "0" ? [[name, String(value)]] : [];
    const inner = settings(value, `${name}.`);
    return inner.length || prefix || key === "labels" ? inner : [[name, "any"]];
  });
}

function Rule({ rule: { name, effect, message, ...condition } }: { rule: Schema<"PolicyRule"> }) {
  const verdict = enumLabel(effect, "POLICY_EFFECT_");
  return (
    <li>
      <Badge tone={EFFECT_TONES[verdict]}>{verdict}</Badge>
      <div className="grow">
        <p className="strong">{name}</p>
        {message && <p className="muted">{capitalize(message)}</p>}
        {settings(condition).map(([key, value]) => (
          <p key={key} className="mono">
            <span className="muted">{key}:</span> {value}
          </p>
        ))}
      </div>
    </li>
  );
}

export function PolicyPage({ namespace, name }: { namespace: string; name: string }) {
  const query = useApi("GetPolicy", { namespace, name });
  const policy = query.data?.policy;
  const [deleting, setDeleting] = useState(false);
  const mayDelete = useCan("DeletePolicy", namespace || "*");
  const remove = async () => {
    await call("DeletePolicy", { namespace, name, expectedRevision: policy?.revision });
    navigate("/policies");
  };
  return (
    <Page
      title={name}
      crumbs={[["Policies", "/policies"]]}
      description={policy?.spec?.description}
      actions={policy && mayDelete && <Button onClick={() => setDeleting(true)}>Delete</Button>}
    >
      <Async of={{ data: policy, error: query.error }}>
        {({ spec, updatedAtMs }) => {
          const match = settings(spec?.match ?? {}).map(([key, value]) => <p key={key}>{`${key}: ${value}`}</p>);
          return (
            <div className="columns">
              <Card title="Rules" flush>
                <ul className="list">
                  {spec?.rules.map((rule) => (
                    <Rule key={rule.name} rule={rule} />
                  ))}
                </ul>
              </Card>
              <Card title="Details">
                <KeyValue
                  items={[
                    ["Scope", namespace ? `Namespace ${namespace}` : "Whole fabric"],
                    ["Matches", match.length ? match : "Every workload"],
                    ["Priority", spec?.priority],
                    ["Updated", <Time key="updated" ms={updatedAtMs} />],
                  ]}
                />
              </Card>
            </div>
          );
        }}
      </Async>
      {deleting && (
        <Confirm
          title={`Delete ${name}`}
          action="Delete"
          danger
          done={`Deleted ${name}`}
          onConfirm={remove}
          onClose={() => setDeleting(false)}
        >
          <p>Its rules stop applying immediately.</p>
        </Confirm>
      )}
    </Page>
  );
}
