import "./workloads.css";
import { Route, Switch } from "wouter";
import { NotFound } from "@/ui";
import { IngressesPage, IngressPage } from "./ingresses";
import { ReplicaPage, ReplicasPage } from "./replica";
import { ServicePage, ServicesPage } from "./services";
import { WorkloadPage } from "./workload";
import { WorkloadsPage } from "./workload-list";

export default function Routes() {
  return (
    <Switch>
      <Route path="/workloads" component={WorkloadsPage} />
      <Route path="/workloads/:namespace/:name">{(params) => <WorkloadPage {...params} />}</Route>
      <Route path="/replicas" component={ReplicasPage} />
      <Route path="/replicas/:namespace/:id">{(params) => <ReplicaPage {...params} />}</Route>
      <Route path="/services" component={ServicesPage} />
      <Route path="/services/:namespace/:name">{(params) => <ServicePage {...params} />}</Route>
      <Route path="/ingresses" component={IngressesPage} />
      <Route path="/ingresses/:namespace/:name">{(params) => <IngressPage {...params} />}</Route>
      <Route component={NotFound} />
    </Switch>
  );
}
