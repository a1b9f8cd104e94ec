// The first steps in a new fabric, for its admins. Each is done when the fabric's state says so.
import { Check, X } from "lucide-react";
import { type ReactNode, useState } from "react";
import { useApi, useCan } from "@/api";
import { Card, IconButton, LinkButton } from "@/ui";
import { AddDevice } from "../fabric/add-device";
import { AddChannel } from "../notify/channel-form";
import { RecoveryKey } from "./recovery-key";

const HIDDEN_KEY = "cloudless.guide";

interface Step {
  title: string;
  why: string;
  done: boolean;
  action: ReactNode;
}

function Steps({ onHide }: { onHide(): void }) {
  const status = useApi("GetStatus", { omitStateHash: true }).data;
  const problems = useApi("ListProblems", { allNamespaces: true }).data?.problems;
  const channels = useApi("ListNotificationChannels", {}).data?.channels;
  if (!status || !problems || !channels) return null;
  const unsaved = problems.find(({ reason }) => ["NoRecoveryKey", "RecoveryKeyNotSaved"].includes(reason));
  const steps: Step[] = [
    {
      title: "Add a device",
      why: "Any Linux machine can run your apps.",
      done: status.nodesTotal > 0,
      action: <AddDevice variant="default" label="Get join command" />,
    },
    {
      title: "Deploy an app",
      why: "From a Compose file, a directory or git.",
      done: status.workloads > 0,
      action: <LinkButton href="/deploy">Deploy</LinkButton>,
    },
    {
      title: "Get notified",
      why: "By ntfy, mail or chat, when something fails.",
      done: channels.some(({ service }) => service !== "heartbeat"),
      action: <AddChannel />,
    },
    {
      title: "Save the recovery key",
      why: "It restores the fabric if every coordinator is lost.",
      done: !unsaved,
      action: unsaved && <RecoveryKey keyId={status.recoveryKeyId} problem={unsaved} />,
    },
  ];
  // A step's dialog outlives the step: it shows that the device has joined.
  const finished = steps.every(({ done }) => done);
  return (
    <div className={finished ? "guide guide-finished" : "guide"}>
      <Card title="Set up your fabric" actions={<IconButton icon={X} label="Hide this guide" onClick={onHide} />} flush>
        <ol>
          {steps.map(({ title, why, done, action }, index) => (
            <li key={title} className={done ? "guide-done" : undefined}>
              <span className={`guide-number tone-${done ? "ok" : "info"}`}>
                {done ? <Check role="img" aria-label="Done" aria-hidden={false} /> : index + 1}
              </span>
              <div className="guide-text">
                <p className="strong">{title}</p>
                <p className="hint grow">{why}</p>
                {action}
              </div>
            </li>
          ))}
        </ol>
      </Card>
    </div>
  );
}

export function Guide() {
  const [hidden, setHidden] = useState(() => localStorage.getItem(HIDDEN_KEY) !== null);
  const hide = () => {
    localStorage.setItem(HIDDEN_KEY, "hidden");
    setHidden(true);
  };
  return useCan("ListUsers") && !hidden ? <Steps onHide={hide} /> : null;
}
