import { ShieldCheck } from "lucide-react";
import { useState } from "react";
import { call } from "@/api";
import { Button, Confirm } from "@/ui";

/** Turns the fabric's requirement of a second factor on or off. */
export function Requirement({ required }: { required: boolean }) {
  const [open, setOpen] = useState(false);
  const title = required ? "Make the second factor optional" : "Require a second factor";
  return (
    <>
      <Button icon={ShieldCheck} onClick={() => setOpen(true)}>
        {title}
      </Button>
      {open && (
        <Confirm
          title={title}
          action={required ? "Make optional" : "Require"}
          done={`A second factor is ${required ? "optional" : "required"}`}
          onConfirm={() => call("RequireSecondFactor", { required: !required })}
          onClose={() => setOpen(false)}
        >
          <p>
            {required
              ? "Users keep their second factor, and may turn it off."
              : "Users and guests who have none lose their sessions, and set it up at their next login. Other sessions, API tokens, certificates, devices and single sign-on are not affected."}
          </p>
        </Confirm>
      )}
    </>
  );
}
