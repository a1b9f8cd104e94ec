// A batch of `cloudlessctl map`: its command, each device's part, and its running and failed items.
import { ApiError, type Schema, useApi } from "@/api";
import {
  Async,
  Card,
  CodeBlock,
  type Column,
  Empty,
  formatCount,
  formatDuration,
  LinkButton,
  Notice,
  Page,
  Table,
} from "@/ui";
import { isBatch, type Outcome, RUNS_MAX, useOutcomes } from "./batch-outcomes";
import { Facts } from "./facts";
import { runPath, workflowPath } from "./states";

const RUNNING_MAX = 100;

interface Part {
  node: string;
  done: number;
  failed: number;
  running: number;
  /** Why it takes no items. */
  idle: string;
}

const COUNT = { width: 90, align: "right" } as const;
const PARTS: Column<Part>[] = [
  { header: "Device", value: (part) => part.node },
  { header: "Done", value: (part) => part.done, ...COUNT },
  { header: "Failed", value: (part) => part.failed, ...COUNT },
  { header: "Running", value: (part) => part.running, ...COUNT },
  { header: "Takes no items because", value: (part) => part.idle, wrap: true, hide: "phone" },
];
const RUNNING: Column<Schema<"RunningBatchItem">>[] = [
  { header: "Input", value: (item) => item.input, wrap: true },
  { header: "Device", value: (item) => item.node, width: 140 },
  { header: "Time", value: (item) => Number(item.runningMs), cell: (item) => formatDuration(item.runningMs), ...COUNT },
];
const FAILED: Column<Outcome>[] = [
  { header: "Input", value: (item) => item.input, wrap: true },
  { header: "Device", value: (item) => item.node, width: 140, hide: "phone" },
  { header: "Error", value: (item) => item.error, wrap: true },
];

function partsOf(outcomes: Outcome[], nodes: Schema<"BatchNode">[]): Part[] {
  const parts = new Map<string, Part>();
  function of(node: string): Part {
    const part = parts.get(node) ?? { node, done: 0, failed: 0, running: 0, idle: "" };
    parts.set(node, part);
    return part;
  }
  for (const { node, error } of outcomes) of(node)[error ? "failed" : "done"] += 1;
  for (const { node, items, message, reason } of nodes) {
    of(node).running += items;
    of(node).idle = message || reason;
  }
  return [...parts.values()].filter(({ node }) => node);
}

/** As the user typed it: one word is a line for the shell. */
function commandLine(words: string[]): string {
  const quoted = (word: string) => (/^[\w@%+=:,./{}#-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);
  return words.length === 1 ? words.join("") : words.map(quoted).join(" ");
}

function Progress({ namespace, name, command }: { namespace: string; name: string; command: string[] }) {
  const read = useOutcomes(namespace, name);
  const survey = useApi("ListBatchNodes", { namespace, workflow: name, runningMax: RUNNING_MAX }, { everyMs: 3000 });
  const running = survey.data?.running;
  return (
    <Async of={read}>
      {({ outcomes, total, unfinished, live, more }) => {
        const failed = outcomes.filter(({ error }) => error);
        const parts = survey.data && partsOf(outcomes, survey.data.nodes);
        return (
          <>
            <Facts
              items={[
                ["Namespace", namespace],
                ["Items in the fabric", formatCount(total)],
                ["Done", formatCount(outcomes.length - failed.length)],
                ["Failed", formatCount(failed.length)],
                live && ["Running or waiting", formatCount(total - outcomes.length - unfinished)],
                unfinished > 0 && ["Stopped before their end", formatCount(unfinished)],
              ]}
            />
            <Notice>
              <p>
                The fabric keeps items in runs of up to 2,000, and <code>map</code> deletes each run that it has
                collected. This page counts only {more ? `the oldest ${RUNS_MAX} of ` : ""}the runs that are left.
              </p>
            </Notice>
            <Card title="Command">
              <CodeBlock label="command" text={commandLine(command)} wrap />
            </Card>
            {failed.length > 0 && (
              <>
                <h2>Failed inputs</h2>
                <Table
                  label="failed inputs"
                  param="failed"
                  of={{ data: failed }}
                  columns={FAILED}
                  rowKey={(item) => `${item.run} ${item.index}`}
                  href={(item) => runPath(namespace, item.run)}
                />
              </>
            )}
            {!!running?.length && (
              <>
                <h2>{running.length < RUNNING_MAX ? "Running items" : `The ${RUNNING_MAX} oldest running items`}</h2>
                <Table
                  label="running items"
                  param="running"
                  filter={false}
                  of={{ data: running }}
                  columns={RUNNING}
                  rowKey={(item) => `${item.run} ${item.token}`}
                />
                <p className="muted">
                  <code>
                    cloudlessctl logs batch/{name} INPUT -f -n {namespace}
                  </code>{" "}
                  follows the output of one.
                </p>
              </>
            )}
            <h2>Devices</h2>
            <Table
              label="devices"
              filter={false}
              of={{ data: parts, error: survey.error }}
              columns={PARTS}
              rowKey={(part) => part.node}
              sort="-Done"
            />
          </>
        );
      }}
    </Async>
  );
}

export function BatchPage({ namespace, name }: { namespace: string; name: string }) {
  const read = useApi("GetWorkflow", { namespace, name });
  const workflow = read.data?.workflow;
  const isGone = read.error instanceof ApiError ? read.error.code === "not_found" : workflow && !isBatch(workflow);
  const command = workflow?.spec?.steps.find(({ batch }) => batch)?.batch?.command ?? [];
  const actions = !isGone && <LinkButton href={`${workflowPath(namespace, name)}?tab=runs`}>Runs</LinkButton>;
  return (
    <Page title={`Batch ${name}`} crumbs={[["Workflows", "/workflows"]]} actions={actions}>
      {isGone ? (
        <Empty title="The fabric has no such batch">
          <code>map</code> removes a batch once it has collected all results. Its summary and its results directory then
          have the outcomes.
        </Empty>
      ) : (
        <Async of={read}>{() => <Progress namespace={namespace} name={name} command={command} />}</Async>
      )}
    </Page>
  );
}
