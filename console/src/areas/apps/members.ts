// The workloads and volumes of an app.
import { useMemo } from "react";
import { type Schema, useLive } from "@/api";
import { nameOf } from "@/ui/resource";
import { APP_LABEL, type App } from "../home/app-facts";
import type { Workload } from "../workloads/status";

/** Without the jobs of `compose run`. */
export function useWorkloads(app: App) {
  const { namespace, name } = nameOf(app);
  const { data, error } = useLive("WatchWorkloads", { namespace });
  const isOwn = ({ metadata, deleting }: Workload) =>
    metadata?.labels[APP_LABEL] === name && !deleting && metadata.labels["com.docker.compose.oneoff"] !== "True";
  return { data: useMemo(() => data?.filter(isOwn), [data, name]), error };
}

/** Its name in the Compose file, if it has one. */
export function serviceOf({ metadata }: Workload): string {
  return metadata?.labels["com.docker.compose.service"] ?? metadata?.name ?? "";
}

/** Each place where a workload mounts the volume, as SERVICE:PATH. */
export function mountsOf(volume: Schema<"PersistentVolume">, workloads: Workload[]): string[] {
  const { name } = nameOf(volume);
  return workloads.flatMap((workload) => {
    const own = workload.spec?.volumes.filter(({ name: template, persistent }) =>
      persistent?.perReplica
        ? name.replace(/\d+$/, "") === `${template}-${workload.metadata?.name}-`
        : persistent?.name === name,
    );
    const mounts = workload.spec?.containers.flatMap(({ volumeMounts }) => volumeMounts) ?? [];
    const paths = mounts.filter((mount) => own?.some((each) => each.name === mount.name)).map((each) => each.mountPath);
    return [...new Set(paths)].map((path) => `${serviceOf(workload)}:${path}`);
  });
}
