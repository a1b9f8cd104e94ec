// What a user sees of themselves. For a guest, who has no role, it is the whole console.
import { KeyRound, LogOut } from "lucide-react";
import { useState } from "react";
import { call, useApi, useSession } from "@/api";
import { Async, Button, Card, CodeBlock, Confirm, Page } from "@/ui";
import { Belongings } from "../areas/admin/belongings";
import { logOut } from "./login";
import { NewPassword } from "./new-password";
import { SecondFactorCard, useProof } from "./second-factor";

function SetPassword({ name, onClose }: { name: string; onClose(): void }) {
  const proof = useProof();
  const [password, setPassword] = useState("");
  return (
    <Confirm
      title="Set your password"
      action="Save"
      done="Saved the password"
      onConfirm={() => call("SetPassword", { password, currentPassword: proof.password, code: proof.code })}
      onClose={onClose}
    >
      {proof.fields}
      <NewPassword name={name} value={password} onChange={setPassword} />
      <p className="muted">Your other sessions end, also those at sites.</p>
    </Confirm>
  );
}

export default function AccountPage() {
  const { actor, inPerson, bindings } = useSession().user;
  const name = actor.replace(/^user\//, "");
  const [open, setOpen] = useState(false);
  const isGuest = bindings.length === 0;
  const actions = (
    <>
      {inPerson && (
        <Button icon={KeyRound} onClick={() => setOpen(true)}>
          Set password
        </Button>
      )}
      {isGuest && (
        <Button icon={LogOut} onClick={logOut}>
          Log out
        </Button>
      )}
    </>
  );
  return (
    <Page title={name} description="Your sites, devices and sessions." actions={actions}>
      {open && <SetPassword name={name} onClose={() => setOpen(false)} />}
      <Async of={useApi("GetProfile", {})}>
        {({ person, loginCommand }) =>
          person ? (
            <>
              <Belongings person={person} />
              {inPerson && <SecondFactorCard person={person} />}
              {loginCommand && !isGuest && (
                <Card title="Log in from a terminal">
                  <CodeBlock label="command" wrap text={loginCommand} />
                </Card>
              )}
            </>
          ) : (
            <p className="muted">You are logged in with an API token, which shows nothing of its creator.</p>
          )
        }
      </Async>
    </Page>
  );
}
