// One step of a run: its visits and their attempts, with input, output and log.
import { type ReactNode, useState } from "react";
import { useApi, useCan } from "@/api";
import { Async, JsonBlock, KeyValue, Link, Notice, Select, SelectField, setParams, Time, useParam } from "@/ui";
import { LogView } from "@/ui/logs";
import { Definition, specOf } from "./definition";
import { progressOf } from "./diagram";
import { useHistory, type Visit } from "./history";
import { Panel } from "./panel";
import {
  nameOf,
  type Run,
  runPath,
  StateBadge,
  type Step,
  stateOfStep,
  styleOfState,
  Took,
  type Version,
} from "./states";
import { MoreHistory } from "./timeline";

const CHOICES_MAX = 200;

interface StepProps {
  run: Run;
  version: Version;
  step: Step;
}

function Part({ title, children }: { title: string; children: ReactNode }) {
  return (
    <div className="step-part">
      <h3>{title}</h3>
      {children}
    </div>
  );
}

function Output({ run: { namespace, id }, sequence }: { run: Run; sequence: number }) {
  const input = { namespace, id, pageToken: String(sequence - 1), pageSize: 1 };
  return (
    <Async of={useApi("ListWorkflowRunHistory", input, { everyMs: false })}>
      {({ records }) => (
        <JsonBlock label="output" value={(records[0]?.detail as { output?: unknown } | undefined)?.output} />
      )}
    </Async>
  );
}

/** The engine keeps an input only until its step ends. */
function Input({ run: { namespace, id }, token }: { run: Run; token: string }) {
  const input = useApi("GetWorkflowRunContext", { namespace, id, token }).data?.taskInput;
  return (
    input !== undefined && (
      <Part title="Input">
        <JsonBlock label="input" value={input} />
      </Part>
    )
  );
}

function StepLog(props: { run: Run; token: string; attempt: number; containers: string[] }) {
  const { run, token, attempt, containers } = props;
  const [container, setContainer] = useState(containers[0] ?? "");
  return (
    <LogView
      rpc="GetStepLogs"
      input={{ namespace: run.namespace, run: run.id, token, attempt, container, follow: true, tailLines: "5000" }}
      name={`run-${run.id}-${token}-${attempt}`}
      toolbar={
        containers.length > 1 && (
          <Select label="Container" value={container} options={containers} onChange={setContainer} />
        )
      }
    />
  );
}

function Attempts({ run, version, step, visit }: StepProps & { visit: Visit }) {
  const [number, setNumber] = useParam("attempt");
  const attempt = visit.attempts.find((each) => each.number === number) ?? visit.attempts.at(-1);
  const last = attempt === visit.attempts.at(-1);
  const error = attempt?.error ?? (last ? visit.error : undefined);
  const token = run.tokens.find(({ id }) => id === visit.token);
  const holder = attempt?.holder || (last && token?.holder);
  const mayReadLogs = useCan("GetStepLogs", run.namespace);
  return (
    <>
      {visit.attempts.length > 1 && (
        <SelectField
          label="Attempt"
          value={attempt?.number ?? ""}
          options={visit.attempts
            .slice(-CHOICES_MAX)
            .map((each) => [each.number, `Attempt ${each.number}: ${styleOfState(each.state).label}`])}
          onChange={setNumber}
        />
      )}
      <KeyValue
        items={[
          ["Started", <Time key="started" ms={(attempt ?? visit).startedMs} />],
          ["Took", <Took key="took" of={attempt ?? visit} />],
          !!holder && ["By", holder],
          Number(token?.dueMs) > 0 && [
            token?.status === "backoff" ? "Next attempt" : "Due",
            <Time key="due" ms={token?.dueMs} />,
          ],
          !!token?.correlationKey && ["Message", `${token.taskType}, key ${token.correlationKey}`],
        ]}
      />
      {error && (
        <Notice tone="warn" title={error.code}>
          <p className="pre-line">{error.message}</p>
        </Notice>
      )}
      {token?.executor && <Input run={run} token={token.id} />}
      {last && visit.outputAt !== undefined && (
        <Part title="Output">
          <Output run={run} sequence={visit.outputAt} />
        </Part>
      )}
      {attempt && step.type === "job" && (
        <Part title="Log">
          {mayReadLogs ? (
            <StepLog
              key={`${visit.token} ${attempt.number}`}
              run={run}
              token={visit.token}
              attempt={Number(attempt.number)}
              containers={specOf(version, step)?.job?.containers.map(({ name }) => name) ?? []}
            />
          ) : (
            <p className="muted">Reading logs needs the operator role.</p>
          )}
        </Part>
      )}
      {attempt?.info !== undefined && (
        <details className="disclosure">
          <summary>About the attempt</summary>
          <JsonBlock label="details of the attempt" value={attempt.info} />
        </details>
      )}
    </>
  );
}

/** Of a large fan-out, those that did not succeed come first. */
function choicesOf(visits: Visit[], chosen: Visit): [string, string][] {
  const failed = visits.filter(({ state }) => styleOfState(state).tone === "danger").slice(0, CHOICES_MAX);
  const shown = new Set([chosen, ...failed, ...visits.slice(0, CHOICES_MAX - failed.length)]);
  const whole = new Map(visits.filter(({ item }) => item === undefined).map((visit, at) => [visit, at + 1]));
  const label = (visit: Visit) =>
    visit.item !== undefined ? `Item ${visit.item}` : whole.size > 1 ? `Visit ${whole.get(visit)}` : "The whole step";
  return visits
    .filter((visit) => shown.has(visit))
    .map((visit) => [visit.token, `${label(visit)}: ${styleOfState(visit.state).label}`]);
}

export function StepPanel(props: StepProps) {
  const { run, version, step } = props;
  const history = useHistory(run, step.id);
  const [token] = useParam("token");
  return (
    <Panel title={nameOf(step)} badge={<StateBadge state={stateOfStep(run, step)} />}>
      <KeyValue
        items={[
          ["Type", step.type],
          Number(step.items) > 0 && ["Items done", progressOf(step)],
          step.child !== "0" && [
            "Called",
            <Link key="child" href={runPath(run.namespace, step.child)}>
              Run {step.child}
            </Link>,
          ],
          step.warnings.length > 0 && ["Warnings", step.warnings.join(", ")],
        ]}
      />
      <Async of={{ data: history.visits, error: history.error }}>
        {(visits) => {
          const visit = visits.findLast((each) => each.token === (token || step.token)) ?? visits.at(-1);
          if (!visit) return <p className="muted">This step has not run.</p>;
          return (
            <>
              {visits.length > 1 && (
                <SelectField
                  label="Show"
                  value={visit.token}
                  options={choicesOf(visits, visit)}
                  onChange={(value) => setParams({ token: value, attempt: "" })}
                />
              )}
              <Attempts {...props} visit={visit} />
            </>
          );
        }}
      </Async>
      <MoreHistory history={history} />
      <Definition version={version} step={step} />
    </Panel>
  );
}
