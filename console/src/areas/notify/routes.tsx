import { Route, Switch } from "wouter";
import { NotFound } from "@/ui";
import { ChannelsPage } from "./channels";
import { SilencesPage } from "./silences";

export default function Routes() {
  return (
    <Switch>
      <Route path="/notifications" component={ChannelsPage} />
      <Route path="/silences" component={SilencesPage} />
      <Route component={NotFound} />
    </Switch>
  );
}
