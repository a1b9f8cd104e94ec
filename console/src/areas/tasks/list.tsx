import { useQuery } from "@tanstack/react-query";
import { ChevronRight, CircleCheck, ClipboardPen, Stamp } from "lucide-react";
import { useState } from "react";
import { call, useNamespace } from "@/api";
import { Async, Button, Card, Empty, Link, Page, path, Tabs, Time, useParam } from "@/ui";
import { audienceOf, type Task, titleOf } from "./wording";

const TASKS_PER_PAGE = 50;

/** The oldest `limit` tasks. The server may send short or empty pages, although more follow. */
function useTasks(mine: boolean, limit: number) {
  const [runId] = useParam("run");
  const filter = { ...useNamespace().scope, mine, runId };
  return useQuery({
    queryKey: ["tasks", filter, limit],
    async queryFn({ signal }) {
      const tasks: Task[] = [];
      let pageToken = "";
      do {
        const pageSize = Math.min(limit - tasks.length, 1000);
        const page = await call("ListHumanTasks", { ...filter, pageToken, pageSize }, signal);
        tasks.push(...page.tasks);
        pageToken = page.nextPageToken;
      } while (pageToken && tasks.length < limit);
      return { tasks, more: pageToken !== "" };
    },
    refetchInterval: 3000,
    gcTime: 0,
    placeholderData: (previous) => previous,
  });
}

function Row({ task }: { task: Task }) {
  const Icon = task.type === "approval" ? Stamp : ClipboardPen;
  return (
    <Link className="task-row" href={path`/tasks/${task.namespace}/${task.runId}/${task.token}`}>
      <span className="state-icon">
        <Icon aria-label={task.type === "approval" ? "Approval" : "Form"} role="img" aria-hidden={false} />
      </span>
      <div className="grow">
        <p className="strong task-title">{titleOf(task)}</p>
        <p className="muted truncate">
          {audienceOf(task)} · {task.workflow}
        </p>
      </div>
      <div className="hint task-times">
        <Time ms={task.createdMs} />
        {task.deadlineMs !== "0" && (
          <span className="text-warn">
            Due <Time ms={task.deadlineMs} />
          </span>
        )}
      </div>
      <ChevronRight className="muted" />
    </Link>
  );
}

function TaskList({ mine }: { mine: boolean }) {
  const [limit, setLimit] = useState(TASKS_PER_PAGE);
  return (
    <Card flush>
      <Async of={useTasks(mine, limit)}>
        {({ tasks, more }) =>
          tasks.length === 0 ? (
            <Empty icon={CircleCheck} title={mine ? "Nothing is waiting for you" : "No open tasks"}>
              New forms and approvals appear here automatically.
            </Empty>
          ) : (
            <ul className="task-list" aria-label="Tasks">
              {tasks.map((task) => (
                <li key={`${task.runId} ${task.token}`}>
                  <Row task={task} />
                </li>
              ))}
              {more && (
                <li className="task-row">
                  <Button onClick={() => setLimit(limit + TASKS_PER_PAGE)}>Show more</Button>
                </li>
              )}
            </ul>
          )
        }
      </Async>
    </Card>
  );
}

export function TasksPage() {
  const [runId] = useParam("run");
  return (
    <div className="task-page">
      <Page
        title={runId ? `Tasks of run ${runId}` : "Tasks"}
        description="Forms to fill in and requests to approve, the oldest first."
      >
        <Tabs
          tabs={[
            { id: "mine", label: "For you", content: <TaskList mine /> },
            { id: "all", label: "All open", content: <TaskList mine={false} /> },
          ]}
        />
      </Page>
    </div>
  );
}
