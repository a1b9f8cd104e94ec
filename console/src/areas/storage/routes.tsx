import "./storage.css";
import { Route, Switch } from "wouter";
import { NotFound } from "@/ui";
import { BackupsPage } from "./backups";
import { BucketPage, BucketsPage } from "./buckets";
import { SnapshotFilesPage } from "./snapshot-files";
import { SnapshotsPage } from "./snapshots";
import { VolumePage, VolumesPage } from "./volumes";

export default function Routes() {
  return (
    <Switch>
      <Route path="/volumes" component={VolumesPage} />
      <Route path="/volumes/:namespace/:name">{(params) => <VolumePage {...params} />}</Route>
      <Route path="/snapshots" component={SnapshotsPage} />
      <Route path="/snapshots/:namespace/:name">{(params) => <SnapshotFilesPage {...params} />}</Route>
      <Route path="/buckets" component={BucketsPage} />
      <Route path="/buckets/:namespace/:name">{(params) => <BucketPage {...params} />}</Route>
      <Route path="/backups" component={BackupsPage} />
      <Route component={NotFound} />
    </Switch>
  );
}
