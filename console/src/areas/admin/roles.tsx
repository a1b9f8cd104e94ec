import { Plus, X } from "lucide-react";
import type { Schema } from "@/api";
import { Button, type Column, enumLabel, type Option, SelectField, Tags, TextField } from "@/ui";

export type Binding = Schema<"RoleBinding">;

const ROLES: Option[] = [
  ["ROLE_TASKS", "Tasks"],
  ["ROLE_VIEWER", "Viewer"],
  ["ROLE_OPERATOR", "Operator"],
  ["ROLE_ADMIN", "Admin"],
];

/** As `cloudlessctl` writes it: admin, or operator@shop. */
function bindingText({ role, namespace }: Binding): string {
  return enumLabel(role, "ROLE_").toLowerCase() + (namespace === "*" ? "" : `@${namespace}`);
}

export const ROLES_COLUMN: Column<{ bindings: Binding[] }> = {
  header: "Roles",
  wrap: true,
  value: ({ bindings }) => bindings.map(bindingText).join(" "),
  cell: ({ bindings }) => <Tags texts={[...new Set(bindings.map(bindingText))]} />,
};

interface Props {
  bindings: Binding[];
  onChange(bindings: Binding[]): void;
  /** The last role can be removed too. */
  optional?: boolean;
}

export function RolesEditor({ bindings, onChange, optional }: Props) {
  return (
    <>
      {bindings.map((binding, index) => (
        <div key={index} className="row" style={{ alignItems: "end" }}>
          <SelectField
            label="Role"
            value={binding.role}
            options={ROLES}
            onChange={(role) => onChange(bindings.with(index, { ...binding, role: role as Binding["role"] }))}
          />
          <div className="grow">
            <TextField
              label="Namespace"
              required
              value={binding.namespace}
              onChange={(namespace) => onChange(bindings.with(index, { ...binding, namespace }))}
            />
          </div>
          {(optional || bindings.length > 1) && (
            <Button
              variant="ghost"
              icon={X}
              aria-label="Remove role"
              onClick={() => onChange(bindings.toSpliced(index, 1))}
            />
          )}
        </div>
      ))}
      <div className="row">
        <Button small icon={Plus} onClick={() => onChange([...bindings, { role: "ROLE_VIEWER", namespace: "" }])}>
          Add role
        </Button>
        <span className="hint">The namespace * means all namespaces, and the fabric itself.</span>
      </div>
    </>
  );
}
