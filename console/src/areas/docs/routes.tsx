// The API reference, from the OpenAPI document that the coordinators serve.
import { useQuery } from "@tanstack/react-query";
import { Download, SearchX } from "lucide-react";
import { useEffect, useMemo } from "react";
import { request } from "@/api";
import {
  Async,
  Button,
  Card,
  Empty,
  Page,
  Prose,
  plural,
  SearchInput,
  Select,
  saveText,
  type Tone,
  useParam,
} from "@/ui";
import "./docs.css";
import { type OpenApi, type Operation, operationsOf, serviceOf } from "./openapi";
import { OperationDetails } from "./operation";

const TONES: Record<string, Tone> = { GET: "info", POST: "ok", PUT: "warn", DELETE: "danger" };

function Row({ api, operation }: { api: OpenApi; operation: Operation }) {
  const { operationId, verb, path } = operation;
  const [chosen, choose] = useParam("operation");
  const open = chosen === operationId;
  return (
    <li className="api-operation">
      <button type="button" aria-expanded={open} onClick={() => choose(open ? "" : operationId)}>
        <span className={`api-verb tone-${TONES[verb] ?? "neutral"}`}>{verb}</span>
        <span className="mono grow">{path}</span>
        <span className="muted api-name">{operationId}</span>
      </button>
      {open && <OperationDetails api={api} operation={operation} />}
    </li>
  );
}

function Reference({ api }: { api: OpenApi }) {
  const [query, setQuery] = useParam("q");
  const [service, setService] = useParam("service");
  const [chosen] = useParam("operation");
  const all = useMemo(() => operationsOf(api), [api]);
  const services = [...new Set(all.map(serviceOf))].sort();
  const words = query.toLowerCase().split(/\s+/);
  const found = all.filter((each) => {
    const text = `${each.verb} ${each.path} ${each.operationId} ${each.description ?? ""}`.toLowerCase();
    return (!service || serviceOf(each) === service) && words.every((word) => text.includes(word));
  });
  useEffect(() => {
    if (chosen)
      document
        .querySelector('.api-operation > [aria-expanded="true"]')
        ?.parentElement?.scrollIntoView({ block: "nearest" });
  }, [chosen]);
  return (
    <>
      <div className="toolbar">
        <SearchInput label="Search operations" value={query} onChange={setQuery} />
        <Select label="Service" value={service} options={[["", "All services"], ...services]} onChange={setService} />
        <span className="hint" role="status">
          {plural(found.length, "operation")}
        </span>
      </div>
      {found.length === 0 && <Empty icon={SearchX} title="No operation matches" />}
      {services.map((name) => {
        const own = found.filter((each) => serviceOf(each) === name);
        return (
          own.length > 0 && (
            <Card key={name} title={name} flush>
              <ul className="api-operations">
                {own.map((each) => (
                  <Row key={`${each.verb} ${each.path}`} api={api} operation={each} />
                ))}
              </ul>
            </Card>
          )
        );
      })}
    </>
  );
}

export default function Routes() {
  const read = useQuery({
    queryKey: ["session", "openapi"],
    queryFn: ({ signal }) => request<OpenApi>("GET", "/v1/openapi.json", { signal }),
    staleTime: Number.POSITIVE_INFINITY,
  });
  const api = read.data;
  const download = () => saveText("openapi.json", JSON.stringify(api, null, 1), "application/json");
  return (
    <Page
      title="API reference"
      description={api && <Prose text={api.info.description} />}
      actions={
        api && (
          <Button icon={Download} onClick={download}>
            OpenAPI document
          </Button>
        )
      }
    >
      <Async of={read}>{(data) => <Reference api={data} />}</Async>
    </Page>
  );
}
