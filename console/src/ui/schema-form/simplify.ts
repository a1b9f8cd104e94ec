// Reduces a user's JSON Schema to a small tree without references or patterns, which is safe to render.
// The result only chooses the fields: the server checks the answer against the whole schema.
import type { RJSFSchema } from "@rjsf/utils";

/** The `$id` of a part that has no field of its own, and is typed as JSON. */
export const JSON_FIELD = "json";

const PARTS_MAX = 400;
const DEPTH_MAX = 8;
const CHOICES_MAX = 500;
const BRANCHES_MAX = 10;
const TEXT_CHARS_MAX = 2000;
const FORMATS = ["date", "date-time", "email", "uri"];
// The form's state is a plain object, and the library reserves some names.
const RESERVED = /^(__.*|\$.*|constructor|prototype|)$/s;

type Part = Record<string, unknown>;
type Scalar = string | number | boolean;

export function isObject(value: unknown): value is Part {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

const isScalar = (value: unknown): value is Scalar => ["string", "number", "boolean"].includes(typeof value);
const listOf = (value: unknown): unknown[] => (Array.isArray(value) ? value : []);
const namesOf = (value: unknown) => listOf(value).filter((name) => typeof name === "string");
const propertiesOf = (part: Part) => (isObject(part.properties) ? part.properties : {});

class TooLarge extends Error {}

export function simplify(schema: unknown): RJSFSchema {
  try {
    return new Simplifier(schema).field(schema, []);
  } catch (error) {
    if (error instanceof TooLarge) return { $id: JSON_FIELD, ...texts(isObject(schema) ? schema : {}) };
    throw error;
  }
}

class Simplifier {
  private left = PARTS_MAX;

  constructor(private readonly root: unknown) {}

  /** `around` holds the parts that contain this one, so that a recursive schema ends. */
  field(given: unknown, around: unknown[]): RJSFSchema {
    const part = this.resolve(given);
    const inside = [...around, part.properties ?? part.items];
    const recursive = inside.at(-1) !== undefined && around.includes(inside.at(-1));
    const typed = around.length < DEPTH_MAX && !recursive ? this.typed(part, inside) : undefined;
    return { ...(typed ?? { $id: JSON_FIELD }), ...texts(part) };
  }

  private spend(parts: number) {
    this.left -= parts;
    if (this.left < 0) throw new TooLarge();
  }

  /** Follows references within the schema. Any other reference allows every value. */
  private resolve(given: unknown): Part {
    this.spend(1);
    if (!isObject(given)) return {};
    const { $ref, ...own } = given;
    if (typeof $ref === "string") return { ...this.resolve(pointed(this.root, $ref)), ...own };
    const branches = listOf(own.oneOf ?? own.anyOf).filter((each) => !(isObject(each) && each.type === "null"));
    const only = branches.length === 1 ? branches : listOf(own.allOf);
    if (only.length !== 1 || own.properties) return own;
    return { ...this.resolve(only[0]), ...texts(own), ...("default" in own && { default: own.default }) };
  }

  private typed(part: Part, inside: unknown[]): RJSFSchema | undefined {
    const preset = isScalar(part.default) ? { default: part.default } : {};
    const branches = listOf(part.oneOf ?? part.anyOf);
    const choices = "const" in part ? [part.const] : listOf(part.enum);
    if (choices.length > 0 && choices.length <= CHOICES_MAX && choices.every(isScalar)) {
      this.spend(choices.length / 10);
      const type = typeof choices[0] as "string" | "number" | "boolean";
      return { type, enum: [...new Set(choices)], ...(choices.length === 1 ? { default: choices[0] } : preset) };
    }
    if (branches.length > 0 && branches.every((each) => isObject(each) && isScalar(each.const))) {
      this.spend(branches.length / 10);
      const oneOf = (branches as Part[]).map((each) => ({ const: each.const as Scalar, title: texts(each).title }));
      return { type: typeof oneOf[0]?.const as "string" | "number" | "boolean", oneOf, ...preset };
    }
    const types = Array.isArray(part.type) ? part.type.filter((each) => each !== "null") : [part.type];
    const type = types.length === 1 ? types[0] : "several";
    if (type === "string") return { type, ...preset, format: FORMATS.find((each) => each === part.format) };
    if (type === "number" || type === "integer" || type === "boolean") return { type, ...preset };
    if (type === "array" && isObject(part.items) && !part.prefixItems) {
      const items = this.field(part.items, inside);
      const presets = listOf(part.default);
      return {
        type,
        items,
        ...(part.uniqueItems === true && items.enum && { uniqueItems: true }),
        ...(typeof part.maxItems === "number" && { maxItems: part.maxItems }),
        ...(presets.length > 0 && presets.length <= 20 && presets.every(isScalar) && { default: presets }),
      };
    }
    return type === "object" || type === undefined ? this.object(part, inside) : undefined;
  }

  private object(part: Part, inside: unknown[]): RJSFSchema | undefined {
    if (inside.length > DEPTH_MAX) throw new TooLarge();
    const own = this.members(part, inside, {});
    if (!own) return undefined;
    const result: RJSFSchema = { type: "object", ...own };
    const conditions: RJSFSchema[] = [];
    for (const each of [part, ...listOf(part.allOf).map((one) => this.resolve(one))]) {
      const more = each === part ? {} : this.members(each, inside, result.properties ?? {});
      if (!more) return undefined;
      result.properties = { ...result.properties, ...more.properties };
      result.required = [...new Set([...(result.required ?? []), ...(more.required ?? [])])];
      if (!each.if) continue;
      const [test, known] = [this.condition(each.if), result.properties];
      const [yes, no] = [each.then, each.else].map((one) => this.members(this.resolve(one), inside, known));
      if (!test || !yes || !no) return undefined;
      // biome-ignore lint/suspicious/noThenProperty: a keyword of JSON Schema
      conditions.push({ if: test, then: yes, else: no });
    }
    if (conditions.length > 0) result.allOf = conditions;
    const branches = listOf(part.oneOf ?? part.anyOf).map((each) => this.resolve(each));
    if (branches.some((each) => each.properties)) {
      const anyOf = branches.slice(0, BRANCHES_MAX + 1).map((each) => this.field(each, inside));
      if (anyOf.length > BRANCHES_MAX || anyOf.some((each) => each.$id || each.anyOf)) return undefined;
      return { ...result, anyOf };
    }
    return Object.keys(result.properties ?? {}).length > 0 ? result : undefined;
  }

  /** The fields that are not `known` yet. */
  private members(part: Part, inside: unknown[], known: object): RJSFSchema | undefined {
    const declared = propertiesOf(part);
    const required = namesOf(part.required);
    // A stored schema has its names sorted, so only `required` keeps the author's order.
    const given = Object.keys(declared);
    const sorted = given.every((name, at) => at === 0 || (given[at - 1] ?? "") < name);
    const names = [...new Set(sorted ? [...required, ...given] : [...given, ...required])];
    if (names.some((name) => RESERVED.test(name))) return undefined;
    const fields = names
      .filter((name) => !Object.hasOwn(known, name) && declared[name] !== false)
      .map((name) => {
        const field = this.field(Object.hasOwn(declared, name) ? declared[name] : {}, inside);
        // An unticked box is an answer.
        const unticked = field.type === "boolean" && required.includes(name) ? { default: false } : {};
        return [name, { ...unticked, ...field }];
      });
    return { properties: Object.fromEntries(fields), required };
  }

  /** Only a comparison of fields with constants can show or hide other fields. */
  private condition(given: unknown): RJSFSchema | undefined {
    const part = this.resolve(given);
    const properties: Record<string, RJSFSchema> = {};
    if (Object.keys(part).some((keyword) => !["properties", "required", "type"].includes(keyword))) return undefined;
    for (const [name, each] of Object.entries(propertiesOf(part))) {
      const rule = this.resolve(each);
      const values = "const" in rule ? [rule.const] : listOf(rule.enum);
      if (RESERVED.test(name) || values.length === 0 || !values.every(isScalar)) return undefined;
      properties[name] = { enum: values };
    }
    return { properties, required: namesOf(part.required) };
  }
}

function pointed(root: unknown, reference: string): unknown {
  if (reference !== "#" && !reference.startsWith("#/")) return undefined;
  let found = root;
  for (const step of reference.split("/").slice(1)) {
    const name = decoded(step).replaceAll("~1", "/").replaceAll("~0", "~");
    found = typeof found === "object" && found && Object.hasOwn(found, name) ? (found as Part)[name] : undefined;
  }
  return found;
}

function decoded(step: string): string {
  try {
    return decodeURIComponent(step);
  } catch {
    return step;
  }
}

function texts(part: Part): { title?: string; description?: string } {
  const given = (["title", "description"] as const).filter((keyword) => typeof part[keyword] === "string");
  return Object.fromEntries(given.map((keyword) => [keyword, String(part[keyword]).slice(0, TEXT_CHARS_MAX)]));
}
