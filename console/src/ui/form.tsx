// Form controls. Plain <input>, <select> and <textarea> elements have the same look.
import { Search } from "lucide-react";
import { type ComponentProps, type ReactNode, useId } from "react";

type Controlled<Element extends "input" | "select" | "textarea"> = Omit<
  ComponentProps<Element>,
  "onChange" | "value"
> & {
  label: string;
  hint?: ReactNode;
  value: string;
  onChange(value: string): void;
};

interface FieldProps {
  label: string;
  hint?: ReactNode;
  children(control: { id: string; "aria-describedby"?: string }): ReactNode;
}

function Field({ label, hint, children }: FieldProps) {
  const id = useId();
  return (
    <div className="field">
      <label htmlFor={id}>{label}</label>
      {children({ id, "aria-describedby": hint ? `${id}hint` : undefined })}
      {hint && (
        <p id={`${id}hint`} className="hint">
          {hint}
        </p>
      )}
    </div>
  );
}

export function TextField({ label, hint, onChange, ...props }: Controlled<"input">) {
  return (
    <Field label={label} hint={hint}>
      {(control) => (
        <input
          autoComplete="off"
          autoCapitalize="off"
          spellCheck={false}
          {...control}
          {...props}
          onChange={(event) => onChange(event.target.value)}
        />
      )}
    </Field>
  );
}

export function TextArea({ label, hint, onChange, ...props }: Controlled<"textarea">) {
  return (
    <Field label={label} hint={hint}>
      {(control) => (
        <textarea
          rows={4}
          spellCheck={false}
          {...control}
          {...props}
          onChange={(event) => onChange(event.target.value)}
        />
      )}
    </Field>
  );
}

/** A value, or [value, label]. */
export type Option = string | [string, string];
type SelectProps = Controlled<"select"> & { options: Option[] };

/** A select without a visible label, for toolbars. */
export function Select({ label, hint: _, options, onChange, ...props }: SelectProps) {
  return (
    <select aria-label={label} {...props} onChange={(event) => onChange(event.target.value)}>
      {options.map((option) => {
        const [value, text] = typeof option === "string" ? [option, option] : option;
        return (
          <option key={value} value={value}>
            {text}
          </option>
        );
      })}
    </select>
  );
}

export function SelectField(props: SelectProps) {
  return (
    <Field label={props.label} hint={props.hint}>
      {(control) => <Select {...control} {...props} />}
    </Field>
  );
}

export function Checkbox(props: { label: ReactNode; checked: boolean; onChange(checked: boolean): void }) {
  return (
    <label className="checkbox">
      <input type="checkbox" checked={props.checked} onChange={(event) => props.onChange(event.target.checked)} />
      {props.label}
    </label>
  );
}

export function SearchInput({ label, value, onChange }: Pick<Controlled<"input">, "label" | "value" | "onChange">) {
  return (
    <span className="search">
      <Search />
      <input
        type="search"
        aria-label={label}
        placeholder={label}
        spellCheck={false}
        value={value}
        onChange={(event) => onChange(event.target.value)}
      />
    </span>
  );
}
