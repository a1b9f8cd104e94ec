import { Route, Switch } from "wouter";
import { NotFound } from "@/ui";
import { TasksPage } from "./list";
import { TaskPage } from "./task";
import "./tasks.css";

export default function Routes() {
  return (
    <Switch>
      <Route path="/tasks" component={TasksPage} />
      <Route path="/tasks/:namespace/:runId/:token">{(params) => <TaskPage {...params} />}</Route>
      <Route component={NotFound} />
    </Switch>
  );
}
