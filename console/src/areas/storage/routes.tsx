import "./storage.css";
import { Route, Switch } from "wouter";
import { NotFound } from "@/ui";
import { BackupsPage } from "./backups";
import { BucketPage, BucketsPage } from "./buckets";
import { SnapshotsPage } from "./snapshots";
import { VolumePage, VolumesPage } from "./volumes";

export default function Routes() {
  return (
    <Switch>
      <Route path="/volumes" component={VolumesPage} />
      <Route path="/volumes/:namespace/:name">{(params) => <VolumePage {...params} />}</Route>
      <Route path="/snapshots" component={SnapshotsPage} />
      <Route path="/buckets" component={BucketsPage} />
      <Route path="/buckets/:namespace/:name">{(params) => <BucketPage {...params} />}</Route>
      <Route path="/backups" component={BackupsPage} />
      <Route component={NotFound} />
    </Switch>
  );
}
