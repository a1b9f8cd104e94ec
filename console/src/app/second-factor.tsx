// The second factor on a user's own page.
import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { call, type Schema, useApi, useSession } from "@/api";
import { request } from "@/api/client";
import { Async, Button, Card, Confirm, Dialog, plural, TextField } from "@/ui";
import { CodeField, type NewKey, NewKeyFields, RecoveryCodes } from "./second-factor-fields";

type Props = { onCodes(codes: string[]): void; onClose(): void };

/** The password and code with which a session proves its user again. A certificate needs neither. */
export function useProof() {
  const { tokenId } = useSession().user;
  const hasFactor = useApi("GetProfile", {}).data?.person?.hasSecondFactor;
  const [password, setPassword] = useState("");
  const [code, setCode] = useState("");
  const fields = tokenId && (
    <>
      <TextField
        label="Current password"
        type="password"
        autoComplete="current-password"
        required
        value={password}
        onChange={setPassword}
      />
      {hasFactor && <CodeField value={code} onChange={setCode} />}
    </>
  );
  return { password, code, fields };
}

function Enable({ onCodes, onClose }: Props) {
  const { fields, ...proof } = useProof();
  const [newKeyCode, setNewKeyCode] = useState("");
  const offer = useQuery({
    queryKey: ["second-factor"],
    queryFn: () => request<NewKey>("POST", "/console/second-factor:key", { body: {} }),
    gcTime: 0,
    staleTime: "static",
    refetchInterval: false,
  });
  const enable = async () =>
    onCodes((await call("EnableSecondFactor", { ...proof, newKey: offer.data?.key, newKeyCode })).recoveryCodes);
  return (
    <Confirm title="Set up a second factor" action="Turn on" onConfirm={enable} onClose={onClose}>
      {fields}
      <Async of={offer}>{(data) => <NewKeyFields offer={data} value={newKeyCode} onChange={setNewKeyCode} />}</Async>
      <p className="muted">Your other sessions end, also those at sites.</p>
    </Confirm>
  );
}

function NewCodes({ onCodes, onClose }: Props) {
  const { fields, ...proof } = useProof();
  const replace = async () => onCodes((await call("ReplaceRecoveryCodes", proof)).recoveryCodes);
  return (
    <Confirm title="New recovery codes" action="Replace" onConfirm={replace} onClose={onClose}>
      {fields}
      <p className="muted">The earlier ones stop working.</p>
    </Confirm>
  );
}

function Disable({ onClose }: Props) {
  const { fields, ...proof } = useProof();
  const disable = () => call("DisableSecondFactor", proof);
  return (
    <Confirm title="Turn the second factor off" action="Turn off" danger onConfirm={disable} onClose={onClose}>
      {fields}
      <p className="muted">Your password alone then logs in. Your other sessions end.</p>
    </Confirm>
  );
}

const FORMS = { enable: Enable, codes: NewCodes, disable: Disable };

export function SecondFactorCard({ person: { hasSecondFactor, recoveryCodesLeft } }: { person: Schema<"Person"> }) {
  const [open, setOpen] = useState<keyof typeof FORMS>();
  const [codes, setCodes] = useState<string[]>();
  const Form = open && FORMS[open];
  const hideCodes = () => setCodes(undefined);
  const actions = (
    <>
      <Button onClick={() => setOpen("enable")}>{hasSecondFactor ? "Move to another phone" : "Set up"}</Button>
      {hasSecondFactor && <Button onClick={() => setOpen("codes")}>New recovery codes</Button>}
      {hasSecondFactor && <Button onClick={() => setOpen("disable")}>Turn off</Button>}
    </>
  );
  return (
    <Card title="Second factor" actions={actions}>
      <p>
        {hasSecondFactor
          ? `On: your password works only with a code. You have ${plural(recoveryCodesLeft, "recovery code")} left.`
          : "Off: whoever learns your password can log in."}
      </p>
      {Form && <Form onCodes={setCodes} onClose={() => setOpen(undefined)} />}
      {codes && (
        <Dialog title="Your recovery codes" onClose={hideCodes} footer={<Button onClick={hideCodes}>Done</Button>}>
          <RecoveryCodes codes={codes} />
        </Dialog>
      )}
    </Card>
  );
}
