// The parts of the OpenAPI document that the reference shows.

export interface Shape {
  $ref?: string;
  type?: string;
  format?: string;
  description?: string;
  enum?: string[];
  items?: Shape;
  properties?: Record<string, Shape>;
  additionalProperties?: Shape;
}

export type Content = Record<string, { schema?: Shape }>;

export interface Operation {
  operationId: string;
  verb: string;
  path: string;
  tags?: string[];
  description?: string;
  parameters?: { name: string; in: string; required?: boolean; description?: string; schema?: Shape }[];
  requestBody?: { content: Content };
  responses: Record<string, { description: string; content?: Content }>;
}

export interface OpenApi {
  info: { version: string; description: string };
  servers: { url: string }[];
  paths: Record<string, Record<string, Omit<Operation, "verb" | "path">>>;
  components: { schemas: Record<string, Shape> };
}

export function operationsOf({ paths }: OpenApi): Operation[] {
  return Object.entries(paths).flatMap(([path, verbs]) =>
    Object.entries(verbs).map(([verb, operation]) => ({ ...operation, path, verb: verb.toUpperCase() })),
  );
}

export const serviceOf = (operation: Operation) => operation.tags?.[0] ?? "Other";

export function typeName(shape: Shape = {}): string {
  if (shape.$ref) return shape.$ref.slice(shape.$ref.lastIndexOf("/") + 1);
  if (shape.items) return `list of ${typeName(shape.items)}`;
  if (shape.additionalProperties) return `map of ${typeName(shape.additionalProperties)}`;
  if (shape.type === "string" && shape.format) return `string (${shape.format === "byte" ? "base64" : shape.format})`;
  return shape.format ?? shape.type ?? "any JSON";
}

/** The message or enum of a field, also of a list or a map. */
export function innermost(api: OpenApi, shape: Shape = {}): Shape {
  const inner = shape.$ref ? api.components.schemas[typeName(shape)] : (shape.items ?? shape.additionalProperties);
  return inner ? innermost(api, inner) : shape;
}

export function curlOf(api: OpenApi, { verb, path, requestBody }: Operation): string {
  const url = api.servers[0]?.url + path.replace(/\{(\w+)\}/g, (_, name: string) => name.toUpperCase());
  const method = verb === "GET" ? "" : ` --request ${verb}`;
  return `curl --cacert ca.pem --cert certificate.pem --key key.pem \\\n ${method} '${url}'${requestBody ? " --json @body.json" : ""}`;
}
