// A form for a JSON Schema. The server validates the answer, so no pattern of a user ever runs in the page.
// Import it lazily.
import { type Schema, Validator } from "@cfworker/json-schema";
// The index of the package also imports ajv, which needs eval.
import Form from "@rjsf/core/lib/components/Form.js";
import type { ValidatorType } from "@rjsf/utils";
import { type FormEvent, useEffect, useMemo, useRef, useState } from "react";
import { ErrorNotice } from "../states";
import "./form.css";
import { isObject, simplify } from "./simplify";
import { FIELDS, TEMPLATES, UI, WIDGETS } from "./templates";
import { fieldErrors } from "./violations";

interface SchemaFormProps {
  /** For the `form` attribute of the submit button, which the caller renders. */
  id: string;
  schema: unknown;
  /** The label of the only field, if the schema is not that of an object. */
  label: string;
  /** Values to begin with. Only text, numbers and booleans at the top level are used. */
  initial?: unknown;
  /** The server's refusal of the last answer. */
  error: unknown;
  onSubmit(value: unknown): void;
}

/** Decides only which branch of a schema to show. This library interprets schemas, so it needs no eval. */
const VALIDATOR: ValidatorType = {
  isValid: (schema, value) =>
    value !== undefined && new Validator(plain(schema) as Schema).validate(plain(value)).valid,
  rawValidation: () => ({}),
  validateFormData: () => ({ errors: [], errorSchema: {} }),
};

/** Only a schema's own `default` may answer for the user. */
const DEFAULTS = { constAsDefaults: "never" } as const;

/** Without undefined fields, and without the ids that choose a field, which a validator would take for addresses. */
function plain(value: unknown): unknown {
  return JSON.parse(JSON.stringify(value, (key, each) => (key === "$id" ? undefined : each)));
}

export default function SchemaForm({ id, schema: given, label, initial, error, onSubmit }: SchemaFormProps) {
  // A form keeps its schema: each new one would reset what the user has typed.
  const [schema] = useState(() => {
    const simple = simplify(given);
    return simple.type === "object" ? { ...simple, title: undefined } : { title: label, ...simple };
  });
  const [value, setValue] = useState<unknown>(() => {
    if (!schema.properties || !isObject(initial)) return undefined;
    const known = Object.entries(initial).filter(([name]) => Object.hasOwn(schema.properties ?? {}, name));
    return Object.fromEntries(known.filter(([, each]) => typeof each !== "object"));
  });
  const errors = useMemo(
    () => (error instanceof Error ? fieldErrors(error.message, schema) : undefined),
    [error, schema],
  );
  const frame = useRef<HTMLDivElement>(null);
  useEffect(() => {
    if (errors) frame.current?.querySelector<HTMLElement>(".schema-invalid :is(input, select, textarea)")?.focus();
  }, [errors]);
  const submit = (answer: unknown, event: FormEvent<HTMLFormElement>) => {
    const controls = [...(event.target as HTMLFormElement).querySelectorAll<HTMLInputElement>("input, textarea")];
    const unreadable = controls.find(({ validity }) => validity.badInput || validity.customError);
    if (unreadable) unreadable.reportValidity();
    else onSubmit(answer ?? (schema.type === "object" || (isObject(given) && given.type === "object") ? {} : answer));
  };
  return (
    <div ref={frame} className="schema-form stack">
      <Form
        id={id}
        idPrefix={`${id}-field`}
        schema={schema}
        uiSchema={UI}
        formData={value}
        validator={VALIDATOR}
        templates={TEMPLATES}
        fields={FIELDS}
        widgets={WIDGETS}
        experimental_defaultFormStateBehavior={DEFAULTS}
        extraErrors={errors}
        showErrorList={false}
        noHtml5Validate
        noValidate
        omitExtraData
        onChange={({ formData }) => setValue(formData)}
        onSubmit={({ formData }, event) => submit(formData, event)}
      />
      {!errors && <ErrorNotice error={error} />}
    </div>
  );
}
