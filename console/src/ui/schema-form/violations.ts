// Turns the server's report on a value, such as "$.amount violates minimum: 1", into messages beside fields.
import { type ErrorSchema, ErrorSchemaBuilder, type RJSFSchema } from "@rjsf/utils";

const VIOLATION = /\$((?:[.[].*?)?) violates (\w+)(?:: (.*))?$/s;
const WORDING: Record<string, (rule: string) => string> = {
  minimum: (rule) => `Enter ${rule} or more.`,
  maximum: (rule) => `Enter ${rule} or less.`,
  exclusiveMinimum: (rule) => `Enter more than ${rule}.`,
  exclusiveMaximum: (rule) => `Enter less than ${rule}.`,
  multipleOf: (rule) => `Enter a multiple of ${rule}.`,
  minLength: (rule) => `Enter at least ${rule} characters.`,
  maxLength: (rule) => `Enter at most ${rule} characters.`,
  minItems: (rule) => `Add at least ${rule}.`,
  maxItems: (rule) => `Keep at most ${rule}.`,
  uniqueItems: () => "Remove the duplicates.",
  pattern: (rule) => `This does not have the expected form, ${rule}.`,
  type: (rule) => (rule === '"integer"' ? "Enter a whole number." : "Fill in this field with a valid value."),
};

/** Undefined if the message concerns no field that the form shows. */
export function fieldErrors(message: string, schema: RJSFSchema): ErrorSchema | undefined {
  const [, place, keyword = "", rule = ""] = VIOLATION.exec(message) ?? [];
  if (place === undefined) return undefined;
  const path = place.split(/[.[\]]/).filter(Boolean);
  const wording = Object.hasOwn(WORDING, keyword) ? WORDING[keyword] : undefined;
  const found: [string[], string][] =
    keyword === "required"
      ? missing(rule).map((name) => [[...path, name], "Fill in this field."])
      : [[path, wording?.(rule) ?? `This violates ${keyword}${rule && `: ${rule}`}.`]];
  if (found.length === 0 || !found.every(([at]) => at.length > 0 && isShown(schema, at))) return undefined;
  const errors = new ErrorSchemaBuilder();
  for (const [at, text] of found) errors.addErrors(text, at);
  return errors.ErrorSchema;
}

function missing(rule: string): string[] {
  try {
    return (JSON.parse(rule) as unknown[]).map(String);
  } catch {
    return []; // the server cuts a long list
  }
}

function isShown(schema: unknown, [name, ...rest]: string[]): boolean {
  if (name === undefined || !schema) return Boolean(schema);
  const { items, properties = {} } = schema as RJSFSchema;
  return isShown(items ?? (Object.hasOwn(properties, name) && properties[name]), rest);
}
