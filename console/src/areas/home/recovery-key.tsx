// As `cloudlessctl backup key`: the key is made on the user's machine, and registered only after the user has it.
import { useQuery } from "@tanstack/react-query";
import { Download } from "lucide-react";
import { useState } from "react";
import { call, request, type Schema, useCan } from "@/api";
import { Async, Button, Checkbox, CodeBlock, Confirm, Dialog, Message, Notice, saveText } from "@/ui";

interface Props {
  /** Of the fabric's present key. */
  keyId: string | undefined;
  /** Why the key needs attention. */
  problem: Schema<"Problem">;
  onClose(): void;
}

const TITLE = "Save the recovery key";

function NewKey({ keyId, problem, onClose }: Props) {
  // The key that the user was told about: one that was made meanwhile must not be replaced.
  const [replaces] = useState(keyId);
  const [saved, setSaved] = useState(false);
  const made = useQuery({
    queryKey: ["session", "recovery key"],
    queryFn: () => request<{ text: string; key: Schema<"SealingKey"> }>("POST", "/console/recovery-key", { body: {} }),
    staleTime: Number.POSITIVE_INFINITY,
    gcTime: 0,
  });
  return (
    <Confirm
      title={TITLE}
      wide
      action="Use this key"
      done="The fabric uses the new recovery key"
      disabled={!saved || !made.data}
      onConfirm={() => call("PutRecoveryKey", { key: made.data?.key, replaces })}
      onClose={onClose}
    >
      <p>
        Store this key outside the fabric, such as in a password manager. It cannot be shown again. With a recovery
        copy, it gives full control of the fabric.
      </p>
      <Async of={made}>
        {({ text }) => (
          <>
            <CodeBlock label="recovery key" text={text} wrap />
            <div className="row">
              <Button icon={Download} onClick={() => saveText("cloudless-recovery-key.txt", `${text}\n`, "text/plain")}>
                Download
              </Button>
              <Checkbox label="I have stored this key" checked={saved} onChange={setSaved} />
            </div>
          </>
        )}
      </Async>
      {replaces && (
        <Notice title="This replaces the present key">
          <Message text={`${problem.cause}. If you have stored that key, cancel and delete its file instead.`} />
        </Notice>
      )}
    </Confirm>
  );
}

function Instructions({ problem, onClose }: Props) {
  return (
    <Dialog title={TITLE} onClose={onClose} footer={<Button onClick={onClose}>Done</Button>}>
      <Message text={`${problem.cause}.`} />
      <Message text={`${problem.nextStep}.`} />
    </Dialog>
  );
}

export function RecoveryKey(props: Omit<Props, "onClose">) {
  const [open, setOpen] = useState(false);
  const Content = useCan("PutRecoveryKey") ? NewKey : Instructions;
  return (
    <>
      <Button onClick={() => setOpen(true)}>Get the key</Button>
      {open && <Content {...props} onClose={() => setOpen(false)} />}
    </>
  );
}
