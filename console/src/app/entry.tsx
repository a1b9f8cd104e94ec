// The pages that people reach from outside: an invitation's link, and the login that a site asks for.
import { useMutation, useQuery } from "@tanstack/react-query";
import { type FormEvent, useEffect, useState } from "react";
import { navigate } from "wouter/use-browser-location";
import { ApiError, call } from "@/api/client";
import { useSession } from "@/api/session";
import { Button } from "@/ui/button";
import { ErrorNotice, Loading } from "@/ui/states";
import { fromFragment, inspect, LoginCard, logOut, ProviderLink, usePasswordLogin } from "./login";
import { NewPassword } from "./new-password";

export function Invitation() {
  const invitation = fromFragment("invitation");
  const [password, setPassword] = useState("");
  const invited = useQuery({
    queryKey: ["invitation", invitation],
    queryFn: () => inspect({ invitation }),
    staleTime: "static",
    refetchInterval: false,
  });
  const login = usePasswordLogin(() => navigate("/account", { replace: true }));
  const accept = useMutation({
    mutationFn: () => login.send({ invitation, password, name: invited.data?.name ?? "" }),
  });
  const submit = (event: FormEvent) => {
    event.preventDefault();
    accept.mutate();
  };
  if (login.lastPage) return login.lastPage;
  return (
    <LoginCard title={invited.data ? `Welcome, ${invited.data.name}` : "Invitation"}>
      <ErrorNotice error={accept.error ?? invited.error} />
      {invited.isPending && <Loading />}
      {invited.error && <Button onClick={() => navigate("/", { replace: true })}>Go to the login</Button>}
      {invited.data && (
        <form className="stack" onSubmit={submit}>
          <p className="muted">
            {invited.data.invitedBy.replace(/^user\//, "")} has invited you. From now on you log in as{" "}
            <b>{invited.data.name}</b>, with the password that you choose here.
          </p>
          <NewPassword name={invited.data.name} value={password} onChange={setPassword} />
          {login.fields}
          <Button type="submit" variant="primary" busy={accept.isPending}>
            Accept the invitation
          </Button>
        </form>
      )}
    </LoginCard>
  );
}

const NOT_IN_PERSON = new ApiError({
  message: "this site needs a login of its own",
  remedy: "an API token or single sign-on of the console does not open it",
});

/** Returns a logged-in user to the site. */
export function SiteLogin() {
  const siteRequest = fromFragment("request");
  const { inPerson } = useSession().user;
  const { mutate, error } = useMutation({
    mutationFn: () => call("AuthorizeSiteLogin", { siteRequest }),
    onSuccess: ({ redirectUrl }) => location.replace(redirectUrl),
  });
  useEffect(() => {
    if (inPerson) mutate();
  }, [inPerson, mutate]);
  if (inPerson && !error) return <Loading />;
  return (
    <LoginCard title="Access denied">
      <ErrorNotice error={error ?? NOT_IN_PERSON} />
      <ProviderLink />
      <Button onClick={logOut}>Log in as someone else</Button>
    </LoginCard>
  );
}
