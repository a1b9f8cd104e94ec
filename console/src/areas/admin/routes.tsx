import { Route, Switch } from "wouter";
import { NotFound } from "@/ui";
import { AccessPage } from "./access";
import { AuditPage } from "./audit";
import { PeoplePage } from "./people";
import { PoliciesPage, PolicyPage } from "./policies";
import { QuotasPage } from "./quotas";
import { SecretsPage } from "./secrets";
import { TokensPage } from "./tokens";

export default function Routes() {
  return (
    <Switch>
      <Route path="/users" component={PeoplePage} />
      <Route path="/tokens" component={TokensPage} />
      <Route path="/access" component={AccessPage} />
      <Route path="/policies" component={PoliciesPage} />
      <Route path="/policies/:name">{({ name }) => <PolicyPage namespace="" name={name} />}</Route>
      <Route path="/policies/:namespace/:name">{(params) => <PolicyPage {...params} />}</Route>
      <Route path="/quotas" component={QuotasPage} />
      <Route path="/secrets" component={SecretsPage} />
      <Route path="/audit" component={AuditPage} />
      <Route component={NotFound} />
    </Switch>
  );
}
