import { useMutation, useQuery } from "@tanstack/react-query";
import { type FormEvent, useState } from "react";
import { navigate } from "wouter/use-browser-location";
import { ApiError, request, setCsrfToken } from "@/api/client";
import { Button } from "@/ui/button";
import { CodeBlock } from "@/ui/display";
import { TextField } from "@/ui/form";
import { Async, ErrorNotice } from "@/ui/states";
import icon from "./icon.svg";

const RETURN_KEY = "cloudless.return";
const STATE_KEY = "cloudless.state";

async function logIn(body: Record<string, string>): Promise<void> {
  setCsrfToken((await request<{ csrfToken: string }>("POST", "/console/login", { body })).csrfToken);
}

/** Completes a login whose credential is in the URL, and removes it from the browser's history. */
export async function logInFromUrl(): Promise<void> {
  const key = new URLSearchParams(location.hash.slice(1)).get("key");
  if (key) {
    navigate(location.pathname + location.search, { replace: true });
    await logIn({ key });
  } else if (location.pathname === "/callback") {
    const answer = new URLSearchParams(location.search);
    navigate(sessionStorage.getItem(RETURN_KEY) ?? "/", { replace: true });
    sessionStorage.removeItem(RETURN_KEY);
    // Anyone can write a link to this page, so its text is not shown.
    if (answer.has("error")) {
      throw new ApiError({ message: "the identity provider refused the login", remedy: "try again, or use a token" });
    }
    // Another port of this host can plant the login's cookie, but not this.
    if (answer.get("state") !== (sessionStorage.getItem(STATE_KEY) ?? undefined)) {
      throw new ApiError({ message: "this tab began no such login", remedy: "log in again" });
    }
    await logIn(Object.fromEntries(["code", "state", "iss"].map((name) => [name, answer.get(name) ?? ""])));
  }
}

async function goToProvider(): Promise<void> {
  const answer = await request<{ authorizationUrl: string }>("POST", "/console/login:oidc", { body: {} });
  sessionStorage.setItem(RETURN_KEY, location.pathname + location.search);
  sessionStorage.setItem(STATE_KEY, new URL(answer.authorizationUrl).searchParams.get("state") ?? "");
  location.assign(answer.authorizationUrl);
}

export function Login({ error }: { error: unknown }) {
  const [token, setToken] = useState("");
  const offer = useQuery({
    queryKey: ["login"],
    queryFn: () => request<{ methods: string[] }>("GET", "/console/login"),
  });
  const attempt = useMutation({ mutationFn: (step: () => Promise<void>) => step() });
  const submit = (event: FormEvent) => {
    event.preventDefault();
    attempt.mutate(() => logIn({ token: token.trim() }));
  };
  return (
    <main className="login">
      <div className="login-card">
        <img src={icon} alt="" width={36} height={36} />
        <h1>Log in to Cloudless</h1>
        <ErrorNotice error={attempt.isIdle ? (error ?? offer.failureReason) : attempt.error} />
        <Async of={offer}>
          {({ methods }) => (
            <>
              {methods.includes("key") && (
                <>
                  <p className="muted">This console opens with a one-time link. Run this command for a new one:</p>
                  <CodeBlock label="command" text="cloudlessctl console" />
                </>
              )}
              {methods.includes("oidc") && (
                <>
                  <Button variant="primary" disabled={attempt.isPending} onClick={() => attempt.mutate(goToProvider)}>
                    Continue with single sign-on
                  </Button>
                  <p className="login-or">or</p>
                </>
              )}
              {methods.includes("token") && (
                <form className="stack" onSubmit={submit}>
                  <TextField
                    label="API token"
                    type="password"
                    required
                    value={token}
                    onChange={setToken}
                    hint={
                      <>
                        Create one with <code>cloudlessctl auth token create</code>.
                      </>
                    }
                  />
                  <Button
                    type="submit"
                    variant={methods.includes("oidc") ? "default" : "primary"}
                    busy={attempt.isPending}
                  >
                    Log in
                  </Button>
                </form>
              )}
            </>
          )}
        </Async>
      </div>
    </main>
  );
}
