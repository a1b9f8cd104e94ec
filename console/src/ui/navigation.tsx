// Links and URL state. The selected namespace (`?ns=`) survives navigation.
import type { ComponentProps } from "react";
import { Link as RouterLink } from "wouter";
import { navigate as go, useLocationProperty } from "wouter/use-browser-location";

function read(name: string): string {
  return new URLSearchParams(location.search).get(name) ?? "";
}

function withNamespace(href: string, namespace: string): string {
  const url = new URL(href, location.href);
  if (namespace && !url.searchParams.has("ns")) url.searchParams.set("ns", namespace);
  return url.pathname + url.search + url.hash;
}

/** Builds a path with every value escaped: path`/nodes/${id}`. */
export function path(parts: TemplateStringsArray, ...values: (string | number | undefined)[]): string {
  return String.raw({ raw: parts }, ...values.map((value) => encodeURIComponent(value ?? "")));
}

export function navigate(href: string, options?: { replace?: boolean }): void {
  go(withNamespace(href, read("ns")), options);
}

/** The current URL with some parameters changed. An empty value removes its parameter. */
export function withParams(values: Record<string, string>): string {
  const url = new URL(location.href);
  for (const [name, value] of Object.entries(values)) {
    if (value) url.searchParams.set(name, value);
    else url.searchParams.delete(name);
  }
  return url.pathname + url.search;
}

export function setParams(values: Record<string, string>): void {
  go(withParams(values), { replace: true });
}

/** State in a query parameter, so that the URL can be shared. */
export function useParam(name: string, fallback = ""): [string, (value: string) => void] {
  const value = useLocationProperty(() => read(name));
  return [value || fallback, (next) => setParams({ [name]: next === fallback ? "" : next })];
}

export function Link({ href, ...props }: Omit<ComponentProps<"a">, "href"> & { href: string }) {
  const [namespace] = useParam("ns");
  return <RouterLink href={withNamespace(href, namespace)} {...props} />;
}
