import { useState } from "react";
import { CodeBlock, Prose, Tags } from "@/ui";
import { type Content, curlOf, innermost, type OpenApi, type Operation, type Shape, typeName } from "./openapi";

interface FieldProps {
  api: OpenApi;
  name: string;
  shape: Shape | undefined;
  description?: string;
  note?: string;
}

/** Its own fields are rendered only when it is opened: messages may contain themselves. */
function Field({ api, name, shape, description, note }: FieldProps) {
  const [open, setOpen] = useState(false);
  const inner = innermost(api, shape);
  const text = description ?? shape?.description ?? inner.description;
  const line = (
    <>
      <span className="mono strong">{name}</span>{" "}
      <span className="hint">{[typeName(shape), note].filter(Boolean).join(", ")}</span>
      {text && (
        <span className="muted api-about">
          <Prose text={text} />
        </span>
      )}
    </>
  );
  return (
    <li>
      {inner.properties ? (
        <details onToggle={(event) => setOpen(event.currentTarget.open)}>
          <summary>{line}</summary>
          {open && <Fields api={api} shape={inner} />}
        </details>
      ) : (
        line
      )}
      {inner.enum && <Tags className="tags api-about" texts={inner.enum} />}
    </li>
  );
}

function Fields({ api, shape }: { api: OpenApi; shape: Shape }) {
  return (
    <ul className="api-fields">
      {Object.entries(shape.properties ?? {}).map(([name, field]) => (
        <Field key={name} api={api} name={name} shape={field} />
      ))}
    </ul>
  );
}

function Body({ api, title, content = {} }: { api: OpenApi; title: string; content: Content | undefined }) {
  const shape = innermost(api, Object.values(content)[0]?.schema);
  return (
    <div>
      <h3>
        {title} <span className="hint">{Object.keys(content).join(", ")}</span>
      </h3>
      {shape.properties ? (
        <Fields api={api} shape={shape} />
      ) : (
        <p className="muted">{shape.type === "object" ? "An empty object." : "The content itself."}</p>
      )}
    </div>
  );
}

export function OperationDetails({ api, operation }: { api: OpenApi; operation: Operation }) {
  const { description, parameters = [], requestBody, responses } = operation;
  return (
    <div className="stack api-details">
      {description && (
        <p>
          <Prose text={description} />
        </p>
      )}
      <div className="columns">
        {(parameters.length > 0 || requestBody) && (
          <div className="stack">
            {parameters.length > 0 && (
              <div>
                <h3>Parameters</h3>
                <ul className="api-fields">
                  {parameters.map((each) => (
                    <Field
                      key={each.name}
                      api={api}
                      name={each.name}
                      shape={each.schema}
                      description={each.description}
                      note={`in the ${each.in}`}
                    />
                  ))}
                </ul>
              </div>
            )}
            {requestBody && <Body api={api} title="Request body" content={requestBody.content} />}
          </div>
        )}
        <div className="stack">
          {Object.entries(responses).map(([status, { content }]) => (
            <Body
              key={status}
              api={api}
              title={status === "default" ? "Error response" : `Response ${status}`}
              content={content}
            />
          ))}
        </div>
      </div>
      <CodeBlock label="curl command" text={curlOf(api, operation)} />
    </div>
  );
}
