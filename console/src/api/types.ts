// Request and response types by RPC name, derived from the generated schema.
import type { components, operations } from "./generated/schema";

/** A message of the API. 64-bit integers are strings. Scalars in a oneof or marked `optional` may be absent. */
export type Schema<Name extends keyof components["schemas"]> = components["schemas"][Name];
export type Rpc = keyof operations;

export type DeepPartial<T> = T extends (infer Item)[]
  ? DeepPartial<Item>[]
  : T extends object
    ? { [Key in keyof T]?: DeepPartial<T[Key]> }
    : T;

type OrEmpty<T> = [NonNullable<T>] extends [never] ? unknown : NonNullable<T>;
type Body<Operation> = Operation extends { requestBody?: { content: { "application/json": infer Message } } }
  ? unknown extends Message
    ? unknown
    : DeepPartial<Message>
  : unknown;

/** Path variables, query parameters and body fields, in one object. */
export type Input<Name extends Rpc> = OrEmpty<operations[Name]["parameters"]["path"]> &
  OrEmpty<operations[Name]["parameters"]["query"]> &
  Body<operations[Name]>;

type Success<Responses> = Responses[Exclude<keyof Responses, "default">];
/** The response, or one message of a stream. */
export type Output<Name extends Rpc> =
  Success<operations[Name]["responses"]> extends { content: infer Content } ? Content[keyof Content] : never;
