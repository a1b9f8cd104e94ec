// Values that may be passwords stay hidden until the user asks, once for each page. This protects against onlookers
// and screenshots; roles decide who may read them.
import { Eye, EyeOff } from "lucide-react";
import { createContext, type ReactNode, useContext, useMemo, useState } from "react";
import { Button } from "./button";

export const HIDDEN = "••••••";

// The keys of manifests and Compose files whose values say what runs, and hold no credentials.
const PLAIN_KEYS = new Set(
  `apiVersion branch condition container_name containerPort cpu depends_on expose host image kind mem_limit memory
  mountPath name namespace networks port ports protocol replicas restart service size sleepAfter targetPort type
  volumes workload`.split(/\s+/),
);
const MAPPING = /^(\s*(?:- )?["']?([\w./-]{1,100})["']?:)(\s.*)?$/;
const ASSIGNMENT = /^(\s*(?:- |export )?["']?[A-Za-z_][\w./-]{0,99}=)[^=]/;
const PORTS = /^\s*- ["']?\d{1,5}:\d{1,5}(\/\w+)?["']?$/;

/** A line of any file, with only its key. A line that has no recognisable key is hidden whole. */
export function maskLine(line: string): string {
  const text = line.trimEnd();
  const [, head, key = "", value = ""] = MAPPING.exec(text) ?? [];
  if (head) return PLAIN_KEYS.has(key) && !value.includes("{") ? text : value ? `${head} ${HIDDEN}` : head;
  if (!text || text === "---" || PORTS.test(text)) return text;
  return (ASSIGNMENT.exec(text)?.[1] ?? /^\s*(- |# )?/.exec(text)?.[0]) + HIDDEN;
}

export function maskText(text: string): string {
  return text.split("\n").map(maskLine).join("\n");
}

const Context = createContext<[boolean, (shown: boolean) => void]>([false, () => {}]);

export function ValuesProvider({ children }: { children: ReactNode }) {
  const [shownAt, showAt] = useState("");
  const here = location.pathname;
  if (shownAt && shownAt !== here) showAt("");
  const value = useMemo(
    (): [boolean, (shown: boolean) => void] => [shownAt === here, (shown) => showAt(shown ? here : "")],
    [shownAt, here],
  );
  return <Context value={value}>{children}</Context>;
}

export function useValuesShown() {
  return useContext(Context);
}

export function ShowValues({ label = "Show values" }: { label?: string }) {
  const [shown, show] = useValuesShown();
  return (
    <Button small icon={shown ? EyeOff : Eye} onClick={() => show(!shown)}>
      {shown ? "Hide values" : label}
    </Button>
  );
}
