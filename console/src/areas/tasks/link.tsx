// The page of an approval's answer link, for an approver without an account. Opening it decides nothing.
import "./tasks.css";
import { useMutation, useQuery } from "@tanstack/react-query";
import { useLocationProperty } from "wouter/use-browser-location";
import { request } from "@/api/client";
import { fromFragment, LoginCard } from "@/app/login";
import { ErrorNotice, formatTime, Loading } from "@/ui";
import { DecisionFields } from "./decision";
import { hasDetails, Summary } from "./summary";

interface Approval {
  title: string;
  input?: { input?: unknown };
  deadlineMs: string;
}

export default function ApprovalLink() {
  // Another link that is pasted into this tab changes only the fragment.
  const code = useLocationProperty(() => fromFragment("code"));
  return <Request key={code} code={code} />;
}

function Request({ code }: { code: string }) {
  const { data, error, isPending } = useQuery({
    queryKey: ["approval link", code],
    queryFn: () => request<Approval>("POST", "/console/approval:inspect", { body: { code } }),
    staleTime: "static",
  });
  const decide = useMutation({
    mutationFn: (answer: { approved: boolean; comment: string }) =>
      request("POST", "/console/approval:decide", { body: { code, ...answer } }),
  });
  if (decide.isSuccess) {
    return (
      <LoginCard title={decide.variables.approved ? "Approved" : "Rejected"}>
        <p className="muted">Your answer is recorded. You can close this page.</p>
      </LoginCard>
    );
  }
  const details = data?.input?.input;
  return (
    <LoginCard title={data?.title || "Approval"}>
      <ErrorNotice error={error} />
      {isPending && <Loading />}
      {hasDetails(details) && <Summary value={details} />}
      {data && data.deadlineMs !== "0" && <p className="muted">Answer before {formatTime(data.deadlineMs)}.</p>}
      {data && (
        <DecisionFields
          pending={decide.isPending ? decide.variables.approved : undefined}
          error={decide.error}
          onDecide={decide.mutate}
        />
      )}
    </LoginCard>
  );
}
