import { QueryClientProvider, useQuery } from "@tanstack/react-query";
import { type ReactNode, Suspense, useEffect } from "react";
import { useLocation } from "wouter";
import { csrfToken, request } from "@/api/client";
import { forgetLiveLists } from "@/api/live";
import { queryClient } from "@/api/queries";
import { type Session, SessionContext } from "@/api/session";
import { useStore } from "@/api/store";
import { ErrorState, Loading } from "@/ui/states";
import { Toasts } from "@/ui/toast";
import { AccountPage, ApprovalLinkPage } from "./areas";
import { ConnectionBanner } from "./connection";
import { Invitation, SiteLogin } from "./entry";
import { Layout } from "./layout";
import { Login, SITE_LOGIN } from "./login";

function Guest() {
  return (
    <main className="guest">
      <Suspense fallback={<Loading />}>
        <AccountPage />
      </Suspense>
    </main>
  );
}

function LoggedIn({ token }: { token: string }) {
  const { data, error } = useQuery({
    queryKey: ["session", token],
    queryFn: () => request<Session>("GET", "/console/session"),
  });
  const [path] = useLocation();
  useEffect(() => forgetLiveLists, []);
  if (!data) {
    return (
      <main>
        <ConnectionBanner />
        {error ? <ErrorState error={error} /> : <Loading />}
      </main>
    );
  }
  return (
    <SessionContext value={data}>
      {path === SITE_LOGIN ? <SiteLogin /> : data.user.bindings.length > 0 ? <Layout /> : <Guest />}
    </SessionContext>
  );
}

// The next user of this tab must not see the previous one's data.
let lastToken = csrfToken.get();
csrfToken.subscribe(() => {
  if (csrfToken.get() !== lastToken) queryClient.clear();
  lastToken = csrfToken.get();
});

const WITHOUT_LOGIN: Record<string, ReactNode> = {
  "/invitation": <Invitation />,
  "/approval": (
    <Suspense fallback={<Loading />}>
      <ApprovalLinkPage />
    </Suspense>
  ),
};

export function App({ loginError }: { loginError: unknown }) {
  const token = useStore(csrfToken);
  const [path] = useLocation();
  const inside = token ? <LoggedIn key={token} token={token} /> : <Login error={loginError} />;
  return (
    <QueryClientProvider client={queryClient}>
      {WITHOUT_LOGIN[path] ?? inside}
      <Toasts />
    </QueryClientProvider>
  );
}
