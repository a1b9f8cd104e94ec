import { useCan, useLive } from "@/api";
import { Async, Page, Select, Tabs, useParam } from "@/ui";
import { MergedLogs } from "@/ui/merged-logs";
import { keyOf, nameOf, oneOf, type ResourceName, StatusBadge } from "@/ui/resource";
import { UsageCharts } from "@/ui/usage";
import { type App, appStatus } from "../home/app-facts";
import { AppActions } from "./actions";
import { useDraft } from "./drafts";
import { serviceOf, useWorkloads } from "./members";
import { AppOverview } from "./overview";
import { AppRestorePoints } from "./restore-points";
import { AppRevisions } from "./revisions";
import { AppShell } from "./shell";
import { AppSource } from "./source";
import { AppVolumes } from "./volumes";

function AppLogs({ app }: { app: App }) {
  const { namespace, name } = nameOf(app);
  const [workload, choose] = useParam("service");
  const services = useWorkloads(app).data?.map((each): [string, string] => [nameOf(each).name, serviceOf(each)]) ?? [];
  const choice = (
    <Select label="Service" value={workload} options={[["", "All services"], ...services]} onChange={choose} />
  );
  return <MergedLogs of={{ namespace, app: name, workload }} name={name} toolbar={choice} />;
}

function AppView({ app }: { app: App }) {
  const { namespace, name } = nameOf(app);
  const [draft] = useDraft(keyOf(app));
  const source = { id: "source", label: draft ? "Source (draft)" : "Source", content: <AppSource app={app} /> };
  return (
    <Tabs
      tabs={[
        { label: "Overview", content: <AppOverview app={app} /> },
        useCan("GetAppContent", namespace) && source,
        useCan("ReadLogs", namespace) && { label: "Logs", content: <AppLogs app={app} /> },
        useCan("Exec", namespace) && { label: "Shell", content: <AppShell app={app} /> },
        { label: "Usage", content: <UsageCharts of={{ app: name, namespace }} /> },
        { label: "Volumes", content: <AppVolumes app={app} /> },
        { id: "restore-points", label: "Restore points", content: <AppRestorePoints app={app} /> },
        { label: "Revisions", content: <AppRevisions app={app} /> },
      ]}
    />
  );
}

export function AppPage({ namespace, name }: ResourceName) {
  const found = oneOf(useLive("WatchApps", { namespace }), "app", { namespace, name });
  const app = found.data;
  return (
    <Page
      title={name}
      crumbs={[
        ["Apps", "/"],
        [namespace, `/?ns=${encodeURIComponent(namespace)}`],
      ]}
      badge={app && <StatusBadge status={appStatus(app)} />}
      actions={app && <AppActions app={app} />}
    >
      <Async of={found}>{(data) => <AppView key={keyOf(data)} app={data} />}</Async>
    </Page>
  );
}
