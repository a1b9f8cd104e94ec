// The inputs of a batch's runs, and the outcomes that their histories record.
import { useQuery, useQueryClient } from "@tanstack/react-query";
import { ApiError, call, type Schema } from "@/api";
import { path } from "@/ui";
import { isLive, type Run } from "./states";

const BATCH_LABEL = "cloudless.dev/batch";
/** Each has up to 2,000 items. */
export const RUNS_MAX = 25;

export const batchPath = (namespace: string, name: string) => path`/batches/${namespace}/${name}`;

/** Whether `cloudlessctl map` has made the workflow. */
export const isBatch = (workflow: Schema<"Workflow"> | undefined) => BATCH_LABEL in (workflow?.metadata?.labels ?? {});

/** The text of each item of a run, by its position. */
export function inputsOf(run: Run | undefined): string[] {
  const items = (run?.input as { items?: unknown } | null | undefined)?.items;
  if (!Array.isArray(items)) return [];
  return items.map((item, index) => {
    const text: unknown = item?.v ?? item;
    return typeof text === "string" ? text : `item ${index}`;
  });
}

export interface Outcome {
  run: string;
  index: number;
  input: string;
  /** Of its last attempt; empty if no node has reported one. */
  node: string;
  /** Set if the item has failed. */
  error?: string;
}

interface RunOutcomes {
  inputs: string[];
  /** By position. */
  ended: Map<number, Outcome>;
  failedOn: Map<number, string>;
  /** The sequence number of the last record that was read. */
  after: string;
}

interface Detail {
  role?: string;
  output?: { node?: string };
  info?: { node?: string };
  error?: { code: string; message: string };
}

async function readOn(run: Run, before: RunOutcomes | undefined, signal: AbortSignal): Promise<RunOutcomes> {
  const key = { namespace: run.namespace, id: run.id };
  const inputs = before?.inputs ?? inputsOf((await call("GetWorkflowRun", key, signal)).run);
  const [ended, failedOn] = [new Map(before?.ended), new Map(before?.failedOn)];
  const types = ["step.succeeded", "step.failed", "attempt.failed"];
  let after = before?.after ?? "0";
  for (let more = true; more;) {
    const page = await call("ListWorkflowRunHistory", { ...key, types, after, pageSize: 1000 }, signal);
    for (const record of page.records) {
      const [detail, index] = [(record.detail ?? {}) as Detail, Number(record.index)];
      const item = { run: run.id, index, input: inputs[index] ?? `item ${index}` };
      after = record.sequence;
      if (detail.role !== "item") continue;
      if (record.type === "attempt.failed") failedOn.set(index, detail.info?.node ?? "");
      else if (record.type === "step.succeeded") ended.set(index, { ...item, node: detail.output?.node ?? "" });
      else {
        const error = detail.error?.message || detail.error?.code || "failed";
        ended.set(index, { ...item, node: failedOn.get(index) ?? "", error });
      }
    }
    more = page.nextPageToken !== "";
  }
  return { inputs, ended, failedOn, after };
}

/** The outcomes in the oldest runs that the fabric still has. Each read continues the one before. */
export function useOutcomes(namespace: string, workflow: string) {
  const client = useQueryClient();
  const queryKey = ["batch outcomes", namespace, workflow];
  return useQuery({
    queryKey,
    async queryFn({ signal }) {
      const known = client.getQueryData<{ byRun: Map<string, RunOutcomes> }>(queryKey)?.byRun;
      const input = { namespace, workflow, oldestFirst: true, pageSize: RUNS_MAX };
      const { runs, nextPageToken } = await call("ListWorkflowRuns", input, signal);
      const byRun = new Map<string, RunOutcomes>();
      const counts = { total: 0, unfinished: 0 };
      for (const run of runs) {
        try {
          const found = await readOn(run, known?.get(run.uid), signal);
          byRun.set(run.uid, found);
          counts.total += found.inputs.length;
          if (!isLive(run)) counts.unfinished += found.inputs.length - found.ended.size;
        } catch (error) {
          // `map` deletes a run as soon as it has collected it.
          if (!(error instanceof ApiError && error.code === "not_found")) throw error;
        }
      }
      const outcomes = [...byRun.values()].flatMap(({ ended }) => [...ended.values()]);
      return { byRun, outcomes, ...counts, live: runs.some(isLive), more: nextPageToken !== "" };
    },
    refetchInterval: 3000,
  });
}
