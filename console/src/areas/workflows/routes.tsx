import { Route, Switch } from "wouter";
import { NotFound } from "@/ui";
import { BatchPage } from "./batch";
import { IncidentsPage } from "./incidents";
import { LineagePage } from "./lineage";
import { RunPage } from "./run";
import { RunsPage } from "./runs";
import { WorkflowPage } from "./workflow";
import { WorkflowsPage } from "./workflows";
import "./workflows.css";

export default function Routes() {
  return (
    <Switch>
      <Route path="/workflows" component={WorkflowsPage} />
      <Route path="/workflows/:namespace/:name">{(params) => <WorkflowPage {...params} />}</Route>
      <Route path="/batches/:namespace/:name">{(params) => <BatchPage {...params} />}</Route>
      <Route path="/runs" component={RunsPage} />
      <Route path="/runs/:namespace/:id">{(params) => <RunPage {...params} />}</Route>
      <Route path="/incidents" component={IncidentsPage} />
      <Route path="/lineage" component={LineagePage} />
      <Route component={NotFound} />
    </Switch>
  );
}
