import { useMutation, useQuery } from "@tanstack/react-query";
import { type FormEvent, type ReactNode, useState } from "react";
import { navigate } from "wouter/use-browser-location";
import { ApiError, request, setCsrfToken } from "@/api/client";
import { Button } from "@/ui/button";
import { CodeBlock } from "@/ui/display";
import { TextField } from "@/ui/form";
import { Async, ErrorNotice } from "@/ui/states";
import { toastError } from "@/ui/toast";
import icon from "./icon.svg";
import { CodeField, type NewKey, NewKeyFields, needsCode, RecoveryCodes } from "./second-factor-fields";

interface Inspection {
  name: string;
  invitedBy: string;
  site: string;
  providerUrl: string;
}

export const SITE_LOGIN = "/site-login";
const RETURN_KEY = "cloudless.return";
const STATE_KEY = "cloudless.state";

async function logIn(body: Record<string, string>): Promise<void> {
  setCsrfToken((await request<{ csrfToken: string }>("POST", "/console/login", { body })).csrfToken);
}

interface PasswordAnswer {
  csrfToken: string;
  recoveryCodes: string[];
  /** In place of the others: the user must set up a second factor with this key. */
  setup?: NewKey;
}

/** A login by password, with the further steps that a second factor adds to its form. */
export function usePasswordLogin(onDone?: () => void) {
  const [asked, setAsked] = useState(false);
  const [setup, setSetup] = useState<NewKey>();
  const [code, setCode] = useState("");
  const [done, setDone] = useState<PasswordAnswer>();
  const finish = ({ csrfToken }: PasswordAnswer) => {
    setCsrfToken(csrfToken);
    onDone?.();
  };
  const send = async (first: Record<string, string>) => {
    const body = { ...first, ...(setup ? { newKey: setup.key, newKeyCode: code } : { factorCode: code }) };
    try {
      const answer = await request<PasswordAnswer>("POST", "/console/login", { body });
      if (answer.setup) setSetup(answer.setup);
      else if (answer.recoveryCodes?.length) setDone(answer);
      else finish(answer);
    } catch (error) {
      if (!needsCode(error)) throw error;
      setSetup(undefined);
      setAsked(true);
    }
  };
  const fields = setup ? (
    <>
      <p>This fabric requires a second factor.</p>
      <NewKeyFields offer={setup} value={code} onChange={setCode} />
    </>
  ) : (
    asked && <CodeField autoFocus value={code} onChange={setCode} />
  );
  const lastPage = done && (
    <LoginCard title="Your recovery codes">
      <RecoveryCodes codes={done.recoveryCodes} />
      <Button variant="primary" onClick={() => finish(done)}>
        I have saved them
      </Button>
    </LoginCard>
  );
  return { send, fields, lastPage };
}

export function logOut(): void {
  request("POST", "/console/logout", { body: {} }).then(() => setCsrfToken(""), toastError);
}

export function fromFragment(name: string): string {
  return new URLSearchParams(location.hash.slice(1)).get(name) ?? "";
}

export function inspect(body: { invitation?: string; siteRequest?: string }) {
  return request<Inspection>("POST", "/console/login:inspect", { body });
}

/** The site that sent the browser here, if any. */
function useAskingSite() {
  const siteRequest = location.pathname === SITE_LOGIN ? fromFragment("request") : "";
  return useQuery({
    queryKey: ["site", siteRequest],
    queryFn: () => inspect({ siteRequest }),
    enabled: Boolean(siteRequest),
    staleTime: "static",
    refetchInterval: false,
  });
}

export function ProviderLink() {
  const url = useAskingSite().data?.providerUrl;
  return url ? <Button onClick={() => location.assign(url)}>Continue with single sign-on</Button> : null;
}

export function LoginCard({ title, children }: { title: string; children: ReactNode }) {
  return (
    <main className="login">
      <div className="login-card">
        <img src={icon} alt="" width={36} height={36} />
        <h1>{title}</h1>
        {children}
      </div>
    </main>
  );
}

/** Completes a login whose credential is in the URL, and removes it from the browser's history. */
export async function logInFromUrl(): Promise<void> {
  const key = fromFragment("key");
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
  const [name, setName] = useState("");
  const [password, setPassword] = useState("");
  const [token, setToken] = useState("");
  const offer = useQuery({
    queryKey: ["login"],
    queryFn: () => request<{ methods: string[] }>("GET", "/console/login"),
  });
  const asking = useAskingSite();
  const forSite = location.pathname === SITE_LOGIN;
  const attempt = useMutation({ mutationFn: (step: () => Promise<void>) => step() });
  const byPassword = usePasswordLogin();
  const submit = (event: FormEvent) => {
    event.preventDefault();
    attempt.mutate(() => (token ? logIn({ token: token.trim() }) : byPassword.send({ name, password })));
  };
  if (byPassword.lastPage) return byPassword.lastPage;
  return (
    <LoginCard title={`Log in to ${asking.data ? new URL(asking.data.site).hostname : "Cloudless"}`}>
      <ErrorNotice error={attempt.isIdle ? (error ?? asking.error ?? offer.failureReason) : attempt.error} />
      <Async of={offer}>
        {({ methods }) => (
          <>
            {methods.includes("key") && (
              <>
                <p className="muted">This console opens with a one-time link. Run this command for a new one:</p>
                <CodeBlock label="command" text="cloudlessctl console" />
              </>
            )}
            <ProviderLink />
            {methods.includes("oidc") && !forSite && (
              <>
                <Button variant="primary" disabled={attempt.isPending} onClick={() => attempt.mutate(goToProvider)}>
                  Continue with single sign-on
                </Button>
                <p className="login-or">or</p>
              </>
            )}
            {methods.includes("password") && (
              <form className="stack" onSubmit={submit}>
                <TextField label="Name" autoComplete="username" required={!token} value={name} onChange={setName} />
                <TextField
                  label="Password"
                  type="password"
                  autoComplete="current-password"
                  required={!token}
                  value={password}
                  onChange={setPassword}
                />
                {byPassword.fields}
                {!forSite && !byPassword.fields && (
                  <>
                    <p className="login-or">or</p>
                    <TextField label="API token" type="password" value={token} onChange={setToken} />
                  </>
                )}
                <Button
                  type="submit"
                  variant={methods.includes("oidc") && !forSite ? "default" : "primary"}
                  busy={attempt.isPending}
                >
                  Log in
                </Button>
                <p className="hint">
                  No password? Ask an administrator for a link, or run <code>cloudlessctl user password</code>.
                </p>
              </form>
            )}
          </>
        )}
      </Async>
    </LoginCard>
  );
}
