// The parts of a second factor that the login and the user's own page share.
import { ApiError } from "@/api/client";
import { CodeBlock } from "@/ui/display";
import { TextField } from "@/ui/form";

export type NewKey = { key: string; qrCode: string };
type Field = { value: string; onChange(value: string): void; autoFocus?: boolean };

export const needsCode = (error: unknown) => error instanceof ApiError && error.reason === "SecondFactorNeeded";

export function CodeField(field: Field) {
  const hint = "From your authenticator app, or a recovery code.";
  return <TextField label="Code" autoComplete="one-time-code" required hint={hint} {...field} />;
}

export function NewKeyFields({ offer, ...field }: Field & { offer: NewKey }) {
  return (
    <>
      <p>Scan this with an authenticator app, or enter the key there.</p>
      <img src={offer.qrCode} alt="QR code of the key" width={200} height={200} />
      <CodeBlock label="key" wrap text={offer.key} />
      <TextField label="Code that the app shows" autoComplete="one-time-code" inputMode="numeric" required {...field} />
    </>
  );
}

export function RecoveryCodes({ codes }: { codes: string[] }) {
  return (
    <>
      <p>Keep these away from your phone. Each replaces a code once, and is not shown again.</p>
      <CodeBlock label="recovery codes" text={codes.join("\n")} />
    </>
  );
}
