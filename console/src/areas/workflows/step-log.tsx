import { useState } from "react";
import { Select } from "@/ui";
import { LogView } from "@/ui/logs";
import type { Run } from "./states";

export function StepLog(props: { run: Run; token: string; attempt: number; containers: string[] }) {
  const { run, token, attempt, containers } = props;
  const [container, setContainer] = useState(containers[0] ?? "");
  return (
    <LogView
      rpc="GetStepLogs"
      input={{ namespace: run.namespace, run: run.id, token, attempt, container, follow: true, tailLines: "5000" }}
      name={`run-${run.id}-${token}-${attempt}`}
      toolbar={
        containers.length > 1 && (
          <Select label="Container" value={container} options={containers} onChange={setContainer} />
        )
      }
    />
  );
}
