// A terminal into one of an app's services.
import { Moon } from "lucide-react";
import { useLive } from "@/api";
import { Async, Empty, Select, useParam } from "@/ui";
import { nameOf } from "@/ui/resource";
import type { App } from "../home/app-facts";
import { ReplicaChoice, ReplicaTerminal } from "../workloads/replica-access";
import { isAsleep } from "../workloads/status";
import { serviceOf, useWorkloads } from "./members";

export function AppShell({ app }: { app: App }) {
  const { namespace } = nameOf(app);
  const found = useWorkloads(app);
  const [name, choose] = useParam("service");
  const all = found.data ?? [];
  const workload =
    all.find((each) => nameOf(each).name === name) ?? all.find(({ status }) => status?.running) ?? all[0];
  const chosen = workload && nameOf(workload).name;
  const replicas = useLive("WatchReplicas", chosen ? { namespace, workload: chosen, omitScores: true } : null);
  if (!workload || !chosen) return <Async of={found}>{() => <Empty title="The app has no service" />}</Async>;
  const options = all.map((each): [string, string] => [nameOf(each).name, serviceOf(each)]);
  const services = <Select label="Service" value={chosen} options={options} onChange={choose} />;
  const none = (
    <>
      <div className="toolbar">{services}</div>
      {isAsleep(workload) ? (
        <Empty icon={Moon} title={`${serviceOf(workload)} is asleep`}>
          Wake the app to open a shell. It stays awake while the shell is open.
        </Empty>
      ) : (
        <Empty title={`${serviceOf(workload)} is not running`} />
      )}
    </>
  );
  return (
    <ReplicaChoice key={chosen} of={replicas} none={none}>
      {(replica, choice) => (
        <ReplicaTerminal
          replica={replica}
          toolbar={
            <>
              {services}
              {(replicas.data?.length ?? 0) > 1 && choice}
            </>
          }
        />
      )}
    </ReplicaChoice>
  );
}
