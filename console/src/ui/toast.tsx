import { CircleAlert, CircleCheck, X } from "lucide-react";
import { findings } from "@/api/client";
import { Store, useStore } from "@/api/store";
import { IconButton } from "./button";
import { ErrorText } from "./states";

interface Toast {
  id: number;
  text?: string;
  warning?: string;
  error?: unknown;
}

const toasts = new Store<Toast[]>([]);
let nextId = 0;

function dismiss(id: number): void {
  toasts.set(toasts.get().filter((entry) => entry.id !== id));
}

function show(entry: Omit<Toast, "id">): number {
  toasts.set([...toasts.get().slice(-3), { ...entry, id: ++nextId }]);
  return nextId;
}

export function toast(text: string): void {
  const id = show({ text });
  setTimeout(() => dismiss(id), 5000);
}

/** Stays until it is dismissed. */
export function toastError(error: unknown): void {
  show({ error });
}

findings.subscribe(() => {
  for (const warning of findings.get()) show({ warning });
});

export function Toasts() {
  return (
    <div className="toasts" role="status">
      {useStore(toasts).map(({ id, text, warning, error }) => (
        <div key={id} className={`toast ${text ? "tone-ok" : warning ? "tone-warn" : "tone-danger"}`}>
          {text ? <CircleCheck /> : <CircleAlert />}
          <div className="grow">{text ?? warning ?? <ErrorText error={error} />}</div>
          <IconButton icon={X} label="Dismiss" onClick={() => dismiss(id)} />
        </div>
      ))}
    </div>
  );
}
