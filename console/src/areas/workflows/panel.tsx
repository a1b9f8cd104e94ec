// The details of a selected step: beside the view if there is room, or else below it.
import { X } from "lucide-react";
import { type ReactNode, useEffect, useRef } from "react";
import { IconButton, setParams } from "@/ui";

export function selectStep(step: string, token = ""): void {
  setParams({ step, token, attempt: "" });
}

export function Panel({ title, badge, children }: { title: string; badge: ReactNode; children: ReactNode }) {
  const header = useRef<HTMLElement>(null);
  useEffect(() => {
    const top = header.current?.getBoundingClientRect().top ?? 0;
    if (top > innerHeight - 200) header.current?.scrollIntoView({ block: "center" });
  }, []);
  return (
    <section className="card step-panel" aria-label="Step">
      <header ref={header} className="card-header">
        <h2 className="grow">{title}</h2>
        {badge}
        <IconButton icon={X} label="Close the step" onClick={() => selectStep("")} />
      </header>
      <div className="card-body">{children}</div>
    </section>
  );
}
