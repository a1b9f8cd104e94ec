// The console's look for the parts of a schema's form.
import type { FormProps } from "@rjsf/core";
import CheckboxesWidget from "@rjsf/core/lib/components/widgets/CheckboxesWidget.js";
import SelectWidget from "@rjsf/core/lib/components/widgets/SelectWidget.js";
import {
  type ArrayFieldItemTemplateProps,
  type ArrayFieldTemplateProps,
  ariaDescribedByIds,
  descriptionId,
  errorId,
  type FieldProps,
  type FieldTemplateProps,
  type ObjectFieldTemplateProps,
  type UiSchema,
  type WidgetProps,
} from "@rjsf/utils";
import { Plus, X } from "lucide-react";
import { type ChangeEvent, type ReactNode, useState } from "react";
import { Button } from "../button";
import { JSON_FIELD } from "./simplify";

function Field({
  id,
  label,
  required,
  rawDescription,
  rawErrors = [],
  displayLabel,
  schema,
  children,
}: FieldTemplateProps) {
  const labelled = displayLabel && !(schema.type === "array" && !schema.uniqueItems);
  return (
    <div className={rawErrors.length > 0 ? "field schema-invalid" : "field"}>
      {labelled && (
        <label htmlFor={id}>
          {label}
          {required && <span className="hint"> (required)</span>}
        </label>
      )}
      {children}
      {labelled && rawDescription && (
        <p id={descriptionId(id)} className="hint">
          {rawDescription}
        </p>
      )}
      {rawErrors.length > 0 && (
        <p id={errorId(id)} className="text-danger" role="alert">
          {rawErrors.join(" ")}
        </p>
      )}
    </div>
  );
}

function Group({ title, description, children }: { title?: string; description?: ReactNode; children: ReactNode }) {
  return (
    <fieldset className={title ? "schema-group" : undefined}>
      {title && <legend>{title}</legend>}
      {description && <p className="muted">{description}</p>}
      {children}
    </fieldset>
  );
}

function Members({ title, description, properties }: ObjectFieldTemplateProps) {
  return (
    <Group title={title} description={description}>
      {properties.map(({ content }) => content)}
    </Group>
  );
}

function Items({ title, schema, items, canAdd, onAddClick }: ArrayFieldTemplateProps) {
  return (
    <Group title={title} description={schema.description}>
      {items}
      {canAdd && (
        <div>
          <Button small icon={Plus} onClick={onAddClick}>
            Add
          </Button>
        </div>
      )}
    </Group>
  );
}

function Item({ children, buttonsProps, index }: ArrayFieldItemTemplateProps) {
  return (
    <div className="schema-item">
      <div className="grow">{children}</div>
      <Button variant="ghost" icon={X} aria-label={`Remove item ${index + 1}`} onClick={buttonsProps.onRemoveItem} />
    </div>
  );
}

function Json({ formData, fieldPathId, onChange }: FieldProps) {
  const [text, setText] = useState(() => JSON.stringify(formData, null, 2) ?? "");
  const change = ({ target }: ChangeEvent<HTMLTextAreaElement>) => {
    setText(target.value);
    try {
      const value = target.value.trim() ? JSON.parse(target.value) : undefined;
      target.setCustomValidity("");
      onChange(value, fieldPathId.path);
    } catch {
      target.setCustomValidity('Enter JSON, such as {"name": "value"}. Put text between double quotes.');
    }
  };
  return (
    <textarea
      id={fieldPathId.$id}
      className="mono"
      rows={4}
      placeholder="JSON"
      spellCheck={false}
      autoCapitalize="off"
      aria-describedby={ariaDescribedByIds(fieldPathId.$id)}
      value={text}
      onChange={change}
    />
  );
}

/** A list with several selections is hard to use, most of all on a phone. */
function Choice(props: WidgetProps) {
  return props.multiple ? <CheckboxesWidget {...props} /> : <SelectWidget {...props} />;
}

export const WIDGETS = { SelectWidget: Choice };
export const FIELDS = { [JSON_FIELD]: Json };
export const UI: UiSchema = { "ui:submitButtonOptions": { norender: true } };
export const TEMPLATES: FormProps["templates"] = {
  FieldTemplate: Field,
  ObjectFieldTemplate: Members,
  ArrayFieldTemplate: Items,
  ArrayFieldItemTemplate: Item,
};
