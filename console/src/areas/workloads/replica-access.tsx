// The logs of a replica and a terminal into it, with the choice of replica and container.
import { Plug, SquareTerminal, Unplug } from "lucide-react";
import { type FormEvent, lazy, type ReactNode, Suspense, useMemo, useState } from "react";
import { Async, Button, Checkbox, Empty, type Loadable, Loading, Select, useParam } from "@/ui";
import { LINES_MAX } from "@/ui/log-buffer";
import { LogView } from "@/ui/logs";
import { isPending, type Replica } from "./status";

const Terminal = lazy(() => import("./terminal"));

const CHOICES_MAX = 200;

interface ChoiceProps {
  of: Loadable<Replica[]>;
  /** Offer pending replicas too, and before the others. */
  pendingFirst?: boolean;
  none: ReactNode;
  children(replica: Replica, choice: ReactNode): ReactNode;
}

/** Without a replica in the URL it takes the first, and stays with that one for as long as it exists. */
export function ReplicaChoice({ of, pendingFirst, none, children }: ChoiceProps) {
  const [id, choose] = useParam("replica");
  const [taken, setTaken] = useState("");
  const offered = useMemo(() => {
    const rank = (replica: Replica) => (isPending(replica) ? 0 : replica.stopping ? 2 : 1);
    return (of.data ?? []).filter((replica) => pendingFirst || replica.nodeId).sort((a, b) => rank(a) - rank(b));
  }, [of.data, pendingFirst]);
  const replica = offered.find((each) => each.id === id) ?? offered.find((each) => each.id === taken) ?? offered[0];
  if (replica && replica.id !== taken) setTaken(replica.id);
  if (!replica) return <Async of={of}>{() => none}</Async>;
  const options = [...new Set([...offered.slice(0, CHOICES_MAX).map((each) => each.id), replica.id])];
  return children(replica, <Select label="Replica" value={replica.id} options={options} onChange={choose} />);
}

function useContainer({ status }: Replica) {
  const containers = status?.containers ?? [];
  const [name, choose] = useParam("container");
  const container =
    containers.find((each) => each.name === name) ??
    containers.find((each) => each.state === "running") ??
    containers[0];
  const choice = container && containers.length > 1 && (
    <Select label="Container" value={container.name} options={containers.map((each) => each.name)} onChange={choose} />
  );
  return { container, choice };
}

interface AccessProps {
  replica: Replica;
  toolbar?: ReactNode;
}

export function ReplicaLogs({ replica, toolbar }: AccessProps) {
  const { container, choice } = useContainer(replica);
  const [parameter, setPrevious] = useParam("previous");
  if (!container || (container.state === "waiting" && !container.restartCount && !container.lastReason)) {
    return (
      <>
        {(toolbar || choice) && (
          <div className="toolbar">
            {toolbar}
            {choice}
          </div>
        )}
        <Empty title="The container has not started">{container?.message || replica.status?.message}</Empty>
      </>
    );
  }
  const previous = !!parameter && container.restartCount > 0;
  return (
    <LogView
      rpc="Logs"
      input={{
        namespace: replica.namespace,
        replica_id: replica.id,
        container: container.name,
        follow: !previous,
        previous,
        tailLines: String(LINES_MAX),
      }}
      name={replica.id}
      toolbar={
        <>
          {toolbar}
          {choice}
          {container.restartCount > 0 && (
            <Checkbox label="Previous run" checked={previous} onChange={(on) => setPrevious(on ? "1" : "")} />
          )}
        </>
      }
    />
  );
}

/** Only a click starts a command, so a shared URL cannot run one. */
export function ReplicaTerminal({ replica, toolbar }: AccessProps) {
  const { container, choice } = useContainer(replica);
  const [command, setCommand] = useState("/bin/sh");
  const [session, setSession] = useState<{ number: number; target: string; command: string[]; ended?: boolean }>();
  const target = `${replica.id}/${container?.name}`;
  if (session && session.target !== target) setSession(undefined);
  const connected = session && !session.ended;
  const submit = (event: FormEvent) => {
    event.preventDefault();
    const number = (session?.number ?? 0) + 1;
    setSession(connected ? undefined : { number, target, command: command.trim().split(/\s+/) });
  };
  const runs = container?.state === "running";
  return (
    <>
      <form className="toolbar" onSubmit={submit}>
        {toolbar}
        {choice}
        <input
          className="mono"
          aria-label="Command"
          required
          autoCapitalize="off"
          spellCheck={false}
          disabled={connected}
          value={command}
          onChange={(event) => setCommand(event.target.value)}
        />
        <Button
          type="submit"
          variant={connected ? "default" : "primary"}
          icon={connected ? Unplug : Plug}
          disabled={!connected && !runs}
        >
          {connected ? "Disconnect" : "Connect"}
        </Button>
      </form>
      {session ? (
        <Suspense fallback={<Loading />}>
          <Terminal
            key={session.number}
            start={{
              namespace: replica.namespace,
              replicaId: replica.id,
              container: container?.name ?? "",
              command: session.command,
            }}
            onEnd={() => setSession((current) => current && { ...current, ended: true })}
          />
        </Suspense>
      ) : (
        <div className="card">
          <Empty icon={SquareTerminal} title={runs ? "Not connected" : "The container is not running"}>
            {runs && `Connect to run the command in ${replica.id}. The audit log records that you did.`}
          </Empty>
        </div>
      )}
    </>
  );
}
