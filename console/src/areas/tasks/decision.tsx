// The comment field and the two buttons of an approval.
import { Check, X } from "lucide-react";
import { useState } from "react";
import { Button, ErrorNotice, TextArea } from "@/ui";

interface DecisionProps {
  /** The decision that is being sent, if any. */
  pending: boolean | undefined;
  error: unknown;
  onDecide(answer: { approved: boolean; comment: string }): void;
}

export function DecisionFields({ pending, error, onDecide }: DecisionProps) {
  const [comment, setComment] = useState("");
  const button = (approved: boolean) => ({
    disabled: pending !== undefined,
    busy: pending === approved,
    onClick: () => onDecide({ approved, comment }),
  });
  return (
    <>
      <TextArea label="Comment" hint="Optional." rows={3} spellCheck value={comment} onChange={setComment} />
      <ErrorNotice error={error} />
      <div className="task-buttons">
        <Button icon={X} {...button(false)}>
          Reject
        </Button>
        <Button variant="primary" icon={Check} {...button(true)}>
          Approve
        </Button>
      </div>
    </>
  );
}
