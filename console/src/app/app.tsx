import { QueryClientProvider, useQuery } from "@tanstack/react-query";
import { useEffect } from "react";
import { csrfToken, request } from "@/api/client";
import { forgetLiveLists } from "@/api/live";
import { queryClient } from "@/api/queries";
import { type Session, SessionContext } from "@/api/session";
import { useStore } from "@/api/store";
import { ErrorState, Loading } from "@/ui/states";
import { Toasts } from "@/ui/toast";
import { ConnectionBanner } from "./connection";
import { Layout } from "./layout";
import { Login } from "./login";

function LoggedIn({ token }: { token: string }) {
  const { data, error } = useQuery({
    queryKey: ["session", token],
    queryFn: () => request<Session>("GET", "/console/session"),
  });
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
      <Layout />
    </SessionContext>
  );
}

// The next user of this tab must not see the previous one's data.
let lastToken = csrfToken.get();
csrfToken.subscribe(() => {
  if (csrfToken.get() !== lastToken) queryClient.clear();
  lastToken = csrfToken.get();
});

export function App({ loginError }: { loginError: unknown }) {
  const token = useStore(csrfToken);
  return (
    <QueryClientProvider client={queryClient}>
      {token ? <LoggedIn key={token} token={token} /> : <Login error={loginError} />}
      <Toasts />
    </QueryClientProvider>
  );
}
