import { useState } from "react";
import { Checkbox, TextField } from "@/ui/form";

/** The hidden name lets a password manager store both. */
export function NewPassword({ name, ...field }: { name: string; value: string; onChange(value: string): void }) {
  const [shown, setShown] = useState(false);
  return (
    <>
      <input hidden readOnly autoComplete="username" value={name} />
      <TextField
        label="New password"
        type={shown ? "text" : "password"}
        autoComplete="new-password"
        required
        minLength={12}
        hint="At least 12 characters. Several words work well."
        {...field}
      />
      <Checkbox label="Show it" checked={shown} onChange={setShown} />
    </>
  );
}
