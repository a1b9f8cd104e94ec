// Modal dialogs on the native element, which traps focus and closes on Escape. Mount one to open it.
import { X } from "lucide-react";
import { type ReactNode, useId, useLayoutEffect, useRef, useState } from "react";
import { ApiError } from "@/api/client";
import { refresh } from "@/api/queries";
import { Button, IconButton } from "./button";
import { Checkbox } from "./form";
import { ErrorNotice } from "./states";
import { toast } from "./toast";

interface DialogProps {
  title: string;
  onClose(): void;
  wide?: boolean;
  footer?: ReactNode;
  onSubmit?(): void;
  children: ReactNode;
}

/** Opens a dialog element as a modal while the component is mounted. */
export function useModal() {
  const ref = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const dialog = ref.current;
    dialog?.showModal();
    dialog?.querySelector<HTMLElement>(".dialog-body :is(input, select, textarea)")?.focus();
    // Closing before removal returns the focus to the opener.
    return () => dialog?.close();
  }, []);
  return ref;
}

export function Dialog({ title, onClose, wide, footer, onSubmit, children }: DialogProps) {
  const id = useId();
  const Content = onSubmit ? "form" : "div";
  return (
    <dialog ref={useModal()} className={wide ? "dialog dialog-wide" : "dialog"} aria-labelledby={id} onClose={onClose}>
      <Content
        className="dialog-content"
        onSubmit={(event) => {
          event.preventDefault();
          onSubmit?.();
        }}
      >
        <div className="dialog-header">
          <h2 id={id}>{title}</h2>
          <IconButton icon={X} label="Close" onClick={onClose} />
        </div>
        <div className="dialog-body">{children}</div>
        {footer && <div className="dialog-footer">{footer}</div>}
      </Content>
    </dialog>
  );
}

interface ConfirmProps extends Omit<DialogProps, "footer" | "onSubmit"> {
  /** The label of the button: a verb. */
  action: string;
  danger?: boolean;
  disabled?: boolean;
  /** The toast after a success. */
  done?: string;
  /** For a dialog whose caller replaces it with the result. */
  stayOpen?: boolean;
  /** `eraseData` is true once the user has accepted the loss that the API named in a refusal, and `allowWider` the audience. */
  onConfirm(eraseData?: true, allowWider?: true): Promise<unknown>;
}

/** A question or a form that ends in one write. It shows the write's error, and closes after a success. */
export function Confirm({ action, danger, disabled, done, stayOpen, onConfirm, children, ...dialog }: ConfirmProps) {
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState<unknown>();
  const [erase, setErase] = useState(false);
  const isShared = error instanceof ApiError && error.reason === "DataShared";
  const atStake = erase || isShared || (error instanceof ApiError && error.reason === "DataAtStake");
  const [widen, setWiden] = useState(false);
  const widens = widen || (error instanceof ApiError && error.reason === "ReachWidened");
  const submit = async () => {
    setBusy(true);
    setError(undefined);
    try {
      await onConfirm(erase || undefined, widen || undefined);
      refresh();
      if (done) toast(done);
      if (!stayOpen) dialog.onClose();
    } catch (failure) {
      setError(failure);
    }
    setBusy(false);
  };
  const footer = (
    <>
      <Button onClick={dialog.onClose}>Cancel</Button>
      <Button type="submit" variant={danger ? "danger" : "primary"} busy={busy} disabled={disabled}>
        {action}
      </Button>
    </>
  );
  return (
    <Dialog {...dialog} footer={footer} onSubmit={submit}>
      {children}
      <ErrorNotice error={error} />
      {atStake && (
        <Checkbox label={isShared ? "Accept that risk" : "Erase this data"} checked={erase} onChange={setErase} />
      )}
      {widens && <Checkbox label="Open it to these clients" checked={widen} onChange={setWiden} />}
    </Dialog>
  );
}
