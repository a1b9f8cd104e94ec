import "./fabric.css";
import { Route, Switch } from "wouter";
import { NotFound } from "@/ui";
import { EventsPage } from "./events";
import { NetworkPage } from "./network";
import { NodePage } from "./node";
import { NodesPage } from "./nodes";

export default function Routes() {
  return (
    <Switch>
      <Route path="/nodes" component={NodesPage} />
      <Route path="/nodes/:id">{({ id }) => <NodePage id={id} />}</Route>
      <Route path="/network" component={NetworkPage} />
      <Route path="/events" component={EventsPage} />
      <Route component={NotFound} />
    </Switch>
  );
}
