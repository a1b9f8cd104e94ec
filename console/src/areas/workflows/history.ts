// A run and its history, kept up to date, and the visits and attempts that the history describes.
import { useQuery, useQueryClient } from "@tanstack/react-query";
import { useEffect, useMemo, useState } from "react";
import { call, follow, type Schema, useApi } from "@/api";
import type { Loadable } from "@/ui";
import { isLive, type Run } from "./states";

export function useRun(namespace: string, id: string): Loadable<Run> {
  // The watch ends with the run, so the reads notice a rerun.
  const read = useApi("GetWorkflowRun", { namespace, id }, { everyMs: 10_000 });
  const [watched, setWatched] = useState<Run>();
  const known = read.data?.run;
  const run =
    known && watched?.uid === known.uid && Number(watched.sequence) >= Number(known.sequence) ? watched : known;
  const live = run !== undefined && isLive(run);
  useEffect(() => {
    if (!live) return;
    const onMessages = (messages: { run?: Run }[]) => setWatched(messages.at(-1)?.run);
    return follow("WatchWorkflowRun", () => ({ namespace, id }), { onMessages, onEnd: (error) => !error });
  }, [namespace, id, live]);
  return { data: run, error: read.error };
}

export interface Detail {
  role?: string;
  state?: string;
  holder?: string;
  info?: unknown;
  error?: { code: string; message: string };
}

export type Entry = Omit<Schema<"WorkflowRunRecord">, "detail"> & { detail: Detail; hasOutput: boolean };

interface Loaded {
  entries: Entry[];
  /** The run's sequence number when they were read. */
  sequence: number;
  more: boolean;
  limit: number;
}

const ENTRIES_PER_LOAD = 3000;

/** Outputs may add up to many megabytes, so they are read again one at a time. */
function withoutOutput(record: Schema<"WorkflowRunRecord">): Entry {
  const { output, ...detail } = (record.detail ?? {}) as Detail & { output?: unknown };
  return { ...record, detail, hasOutput: output !== undefined };
}

/** The oldest records of the run, or of one step. Each read continues the one before. */
export function useHistory(run: Run, step = "") {
  const client = useQueryClient();
  const [limit, setLimit] = useState(ENTRIES_PER_LOAD);
  const queryKey = ["history", run.uid, step];
  const { data, error, refetch, isFetching } = useQuery<Loaded>({
    queryKey,
    async queryFn({ signal }) {
      const entries = [...(client.getQueryData<Loaded>(queryKey)?.entries ?? [])];
      let more = true;
      while (more && entries.length < limit) {
        const input = {
          namespace: run.namespace,
          id: run.id,
          step,
          pageSize: 1000,
          pageToken: entries.at(-1)?.sequence,
        };
        const page = await call("ListWorkflowRunHistory", input, signal);
        entries.push(...page.records.map(withoutOutput));
        more = page.nextPageToken !== "";
      }
      return { entries, sequence: Number(run.sequence), more, limit };
    },
  });
  const behind = data !== undefined && (data.more ? data.limit < limit : data.sequence < Number(run.sequence));
  useEffect(() => {
    if (!behind || isFetching || error) return;
    const timer = setTimeout(refetch, 300);
    return () => clearTimeout(timer);
  }, [behind, isFetching, error, refetch]);
  const entries = data?.entries;
  const more = data?.more;
  const visits = useMemo(
    () => entries && (more ? completed(visitsOf(entries), run) : visitsOf(entries)),
    [entries, more, run],
  );
  const loadMore = data?.more ? () => setLimit(data.entries.length + ENTRIES_PER_LOAD) : undefined;
  return { entries, visits, error, loadMore };
}

export interface Span {
  state: string;
  startedMs: number;
  /** 0: it has not ended. */
  endedMs: number;
  error?: Detail["error"];
}

export interface Attempt extends Span {
  number: string;
  holder?: string;
  info?: unknown;
}

/** One execution of a step, or of one item of it. */
export interface Visit extends Span {
  token: string;
  step: string;
  /** The position of an item or a round, from 0. */
  item?: number;
  attempts: Attempt[];
  /** The sequence number of the record that has the output. */
  outputAt?: number;
}

/** The end of a visit may lie beyond the records that are loaded. The run knows that of each step's last visit. */
function completed(visits: Visit[], run: Run): Visit[] {
  const live = new Set(run.tokens.map(({ id }) => id));
  const steps = new Map(run.steps.map((step) => [step.token, step]));
  return visits.flatMap((visit) => {
    if (visit.endedMs || live.has(visit.token)) return [visit];
    const step = steps.get(visit.token);
    return step
      ? [{ ...visit, state: step.state, endedMs: Number(step.endedMs), error: step.error, attempts: [] }]
      : [];
  });
}

function visitsOf(entries: Entry[]): Visit[] {
  const visits: Visit[] = [];
  const byToken = new Map<string, Visit>();
  for (const entry of entries) {
    const { token, step, detail } = entry;
    const [subject, outcome = ""] = entry.type.split(".");
    const timeMs = Number(entry.timeMs);
    const begun = { state: "running", startedMs: timeMs, endedMs: 0 };
    const ended = { state: detail.state ?? outcome, endedMs: timeMs, error: detail.error };
    if (entry.type === "step.started") {
      const item = detail.role === "item" ? Number(entry.index) : undefined;
      const started: Visit = { ...begun, token, step, item, attempts: [] };
      visits.push(started);
      byToken.set(token, started);
    }
    const visit = byToken.get(token);
    if (visit?.step !== step) continue;
    if (entry.type === "attempt.started") visit.attempts.push({ ...begun, number: entry.attempt });
    else if (subject === "attempt") {
      const attempt = visit.attempts.findLast(({ number }) => number === entry.attempt);
      if (attempt) Object.assign(attempt, ended, { holder: detail.holder || entry.actor, info: detail.info });
    } else if (subject === "step" && outcome !== "started") {
      Object.assign(visit, ended, { outputAt: entry.hasOutput ? Number(entry.sequence) : undefined });
      for (const attempt of visit.attempts) {
        if (!attempt.endedMs) Object.assign(attempt, { state: "cancelled", endedMs: timeMs });
      }
    } else if (subject === "incident") {
      Object.assign(visit, { state: outcome === "raised" ? "incident" : "running", error: detail.error });
    }
  }
  return visits;
}
