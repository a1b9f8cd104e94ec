// An app's own events, with the sleep and the crashes of its services.
import { useMemo } from "react";
import { EventTable, type FabricEvent, newestFirst, useEvents } from "@/ui/events";
import { nameOf } from "@/ui/resource";
import type { App } from "../home/app-facts";
import { serviceOf, useWorkloads } from "./members";

const SHOWN_MAX = 20;
const OF_ONE_KIND_MAX = 5; // so that a crash loop, or a nap every hour, does not hide the rest
const VERBS: Record<string, string> = {
  "workload.slept": "went to sleep",
  "workload.woken": "woke up",
  "workload.wake_failed": "did not wake up",
  "replica.restarted": "exited",
  "replica.failed": "failed",
};

/** A replica's id is the name of its workload and a suffix. */
function workloadOf({ resource }: FabricEvent): string {
  const name = resource.split("/").at(-1) ?? "";
  return resource.startsWith("replica/") ? name.replace(/-[^-]*$/, "") : name;
}

export function AppEvents({ app }: { app: App }) {
  const { namespace, name } = nameOf(app);
  const workloads = useWorkloads(app).data;
  const own = useEvents({ namespace, resource: `app/${namespace}/${name}`, limit: SHOWN_MAX });
  const ofWorkloads = useEvents({ namespace, typePrefix: "workload." }).data;
  const ofReplicas = useEvents({ namespace, typePrefix: "replica.", limit: 1000 }).data;
  const data = useMemo(() => {
    const services = new Map(workloads?.map((each) => [nameOf(each).name, serviceOf(each)]));
    const counts = new Map<string, number>();
    const related = [...(ofWorkloads ?? []), ...(ofReplicas ?? [])].flatMap((event) => {
      const [service, verb] = [services.get(workloadOf(event)), VERBS[event.type]];
      const count = (counts.get(`${service} ${verb}`) ?? 0) + 1;
      counts.set(`${service} ${verb}`, count);
      const description = `${service} ${verb}: ${event.description}`;
      return service && verb && count <= OF_ONE_KIND_MAX ? [{ ...event, description }] : [];
    });
    return own.data?.concat(related).sort(newestFirst).slice(0, SHOWN_MAX);
  }, [own.data, ofWorkloads, ofReplicas, workloads]);
  return <EventTable of={{ data, error: own.error }} own filter={false} />;
}
