import "../workloads/workloads.css";
import "./apps.css";
import { useEffect } from "react";
import { Route, Switch } from "wouter";
import { NotFound, navigate } from "@/ui";
import { AppPage } from "./app";
import { NewAppPage } from "./new-app";

function ToHome() {
  useEffect(() => navigate("/", { replace: true }), []);
  return null;
}

export default function Routes() {
  return (
    <Switch>
      <Route path="/apps" component={ToHome} />
      <Route path="/apps/:namespace/:name">{(params) => <AppPage {...params} />}</Route>
      <Route path="/deploy" component={NewAppPage} />
      <Route component={NotFound} />
    </Switch>
  );
}
