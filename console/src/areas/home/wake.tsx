import { Sun } from "lucide-react";
import { useAction, useCan } from "@/api";
import { Button } from "@/ui";
import { nameOf } from "@/ui/resource";
import { isAsleep, type Workload } from "../workloads/status";

/** Absent unless one of the workloads sleeps. `name` is that of their app, or of the only one. */
export function WakeButton({ name, workloads, small }: { name: string; workloads: Workload[]; small?: boolean }) {
  const asleep = workloads.filter(isAsleep).map(nameOf);
  const namespace = asleep[0]?.namespace;
  const wake = useAction("StartWorkloads", { done: `Waking ${name}` });
  if (!useCan("StartWorkloads", namespace) || !namespace) return null;
  return (
    <Button
      icon={Sun}
      small={small}
      variant={small ? "default" : "primary"}
      busy={wake.isPending}
      onClick={() => wake.mutate({ namespace, names: asleep.map((each) => each.name), reason: "sleep" })}
    >
      Wake
    </Button>
  );
}
