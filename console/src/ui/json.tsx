// JSON values of users.
import { CodeBlock } from "./display";

export function JsonBlock({ value, label }: { value: unknown; label: string }) {
  return <CodeBlock text={JSON.stringify(value ?? null, null, 2)} label={label} wrap />;
}
