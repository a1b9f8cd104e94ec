// What a workload asks for, and the services and ingresses in front of it.
import { type Schema, useLive } from "@/api";
import {
  Card,
  CodeBlock,
  enumLabel,
  formatBytes,
  formatCpu,
  formatTime,
  HIDDEN,
  KeyValue,
  Labels,
  ShowValues,
  useValuesShown,
} from "@/ui";
import { linksTo, nameOf } from "@/ui/resource";
import { IngressLinks } from "./ingresses";
import { type Container, hasRuns, sourceOf, type Workload } from "./status";

export function amounts(amount: Schema<"ResourceAmounts"> | undefined): string {
  const cpu = Number(amount?.cpuMillis ?? 0);
  const memory = Number(amount?.memoryBytes ?? 0);
  return [cpu && `CPU ${formatCpu(cpu)}`, memory && `memory ${formatBytes(memory)}`].filter(Boolean).join(", ");
}

function variable({ name, value, valueFrom: from }: Schema<"EnvVar">, shown: boolean): string {
  if (from?.secretKeyRef) return `${name}=<secret ${from.secretKeyRef.name}/${from.secretKeyRef.key}>`;
  if (from?.configMapKeyRef) return `${name}=<config map ${from.configMapKeyRef.name}/${from.configMapKeyRef.key}>`;
  const field = from?.fieldRef?.fieldPath ?? from?.resourceFieldRef?.resource;
  return `${name}=${field ? `<${field}>` : shown ? value : HIDDEN}`;
}

function ContainerCard({ container, title }: { container: Container; title: string }) {
  const { command, args, ports, resources, env, volumeMounts } = container;
  const words = [...command, ...args].map((word) => (/[\s"]/.test(word) ? JSON.stringify(word) : word));
  const [shown] = useValuesShown();
  const portList = ports.map((port) => `${port.containerPort}/${enumLabel(port.protocol, "PROTOCOL_").toUpperCase()}`);
  return (
    <Card title={`${title} ${container.name}`} actions={(env.length > 0 || words.length > 1) && <ShowValues />}>
      <KeyValue
        items={[
          [container.image ? "Image" : "Program", sourceOf(container)],
          words.length > 0 && [
            "Command",
            <span key="command" className="mono">
              {shown || words.length < 2 ? words.join(" ") : `${words[0]} ${HIDDEN}`}
            </span>,
          ],
          ["Ports", portList.join(", ")],
          ["Requests", amounts(resources?.requests)],
          ["Limits", amounts(resources?.limits)],
          volumeMounts.length > 0 && [
            "Mounts",
            volumeMounts.map(({ mountPath, name, readOnly }) => (
              <p key={mountPath}>
                {mountPath}{" "}
                <span className="muted">
                  from {name}
                  {readOnly && ", read-only"}
                </span>
              </p>
            )),
          ],
        ]}
      />
      {env.length > 0 && (
        <CodeBlock
          label={`environment of ${container.name}`}
          text={env.map((each) => variable(each, shown)).join("\n")}
          wrap
        />
      )}
    </Card>
  );
}

function selects({ spec }: Schema<"Service">, workload: Workload): boolean {
  const labels = { ...workload.metadata?.labels, ...workload.spec?.replicaLabels };
  return [spec, ...(spec?.backends ?? [])].some((backend) => {
    const wanted = Object.entries(backend?.selector ?? {});
    return wanted.length
      ? wanted.every(([key, value]) => labels[key] === value)
      : backend?.workload === workload.metadata?.name;
  });
}

export function WorkloadDetails({ workload }: { workload: Workload }) {
  const { metadata, spec } = workload;
  const { namespace } = nameOf(workload);
  const services = (useLive("WatchServices", { namespace }).data ?? [])
    .filter((service) => selects(service, workload))
    .map((service) => nameOf(service).name);
  const volumes = spec?.volumes.flatMap(({ persistent }) => persistent?.name || []) ?? [];
  const [shown] = useValuesShown();
  // Those of a Compose service include the labels of its file, such as a proxy's password hashes.
  const annotations = Object.entries(metadata?.annotations ?? {}).map(([key, value]) => [key, shown ? value : HIDDEN]);
  return (
    <div className="columns">
      <Card title="Workload" actions={annotations.length > 0 && <ShowValues />}>
        <KeyValue
          items={[
            ["Services", linksTo("services", namespace, services)],
            ["URLs", <IngressLinks key="urls" namespace={namespace} services={services} />],
            volumes.length > 0 && ["Volumes", linksTo("volumes", namespace, volumes)],
            spec?.bucket?.name && ["Bucket", linksTo("buckets", namespace, [spec.bucket.name])],
            !!spec?.dependsOn.length && [
              "Depends on",
              linksTo(
                "workloads",
                namespace,
                spec.dependsOn.map((each) => each.workload),
              ),
            ],
            spec?.schedule?.cron && ["Schedule", `${spec.schedule.cron} ${spec.schedule.timeZone}`],
            !hasRuns(workload) && ["Strategy", enumLabel(spec?.rollout?.strategy, "ROLLOUT_STRATEGY_")],
            ["Priority", spec?.priority],
            ["Labels", <Labels key="labels" labels={metadata?.labels} />],
            ["Annotations", <Labels key="annotations" labels={Object.fromEntries(annotations)} />],
            ["Created", formatTime(workload.createdAtMs)],
          ]}
        />
      </Card>
      <div className="stack">
        {spec?.initContainers.map((each) => (
          <ContainerCard key={each.name} title="Init container" container={each} />
        ))}
        {spec?.containers.map((each) => (
          <ContainerCard key={each.name} title="Container" container={each} />
        ))}
      </div>
    </div>
  );
}
