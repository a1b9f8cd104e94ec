// The areas of the console. Each is one lazily loaded chunk that routes the paths below its first segments.
import { lazy } from "react";

export const AccountPage = lazy(() => import("./account"));
export const ApprovalLinkPage = lazy(() => import("@/areas/tasks/link"));

export const AREAS = [
  { segments: ["account"], Routes: AccountPage },
  { segments: ["", "problems"], Routes: lazy(() => import("@/areas/home/routes")) },
  { segments: ["apps", "deploy"], Routes: lazy(() => import("@/areas/apps/routes")) },
  { segments: ["nodes", "network", "events"], Routes: lazy(() => import("@/areas/fabric/routes")) },
  {
    segments: ["workloads", "replicas", "services", "ingresses"],
    Routes: lazy(() => import("@/areas/workloads/routes")),
  },
  { segments: ["volumes", "snapshots", "buckets", "backups"], Routes: lazy(() => import("@/areas/storage/routes")) },
  {
    segments: ["workflows", "batches", "runs", "incidents", "lineage"],
    Routes: lazy(() => import("@/areas/workflows/routes")),
  },
  { segments: ["notifications", "silences"], Routes: lazy(() => import("@/areas/notify/routes")) },
  { segments: ["tasks"], Routes: lazy(() => import("@/areas/tasks/routes")) },
  {
    segments: ["users", "tokens", "access", "policies", "quotas", "secrets", "audit"],
    Routes: lazy(() => import("@/areas/admin/routes")),
  },
  { segments: ["docs"], Routes: lazy(() => import("@/areas/docs/routes")) },
];
