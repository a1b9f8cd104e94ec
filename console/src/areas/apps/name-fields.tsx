import { useNamespaces } from "@/api";
import { TextField } from "@/ui";
import type { ResourceName } from "@/ui/resource";

interface NameProps {
  value: ResourceName;
  onChange(changes: Partial<ResourceName>): void;
  /** Absent: the name is required. */
  hint?: string;
}

export function NameFields({ value, onChange, hint }: NameProps) {
  return (
    <div className="field-row">
      <TextField label="Name" hint={hint} required={!hint} value={value.name} onChange={(name) => onChange({ name })} />
      <TextField
        label="Into namespace"
        list="deploy-namespaces"
        required
        value={value.namespace}
        onChange={(namespace) => onChange({ namespace })}
      />
      <datalist id="deploy-namespaces">
        {useNamespaces().map((name) => (
          <option key={name} value={name} />
        ))}
      </datalist>
    </div>
  );
}
