import "./file-drop.css";
import { type ComponentProps, type DragEvent, type ReactNode, useRef, useState } from "react";
import { Button } from "./button";

interface FileHandler {
  onFiles(files: File[]): void;
}

type FileButtonProps = FileHandler & { multiple?: boolean } & ComponentProps<typeof Button>;

export function FileButton({ onFiles, multiple, ...button }: FileButtonProps) {
  const input = useRef<HTMLInputElement>(null);
  return (
    <>
      <Button {...button} onClick={() => input.current?.click()} />
      <input
        ref={input}
        type="file"
        hidden
        multiple={multiple}
        onChange={({ target }) => {
          onFiles([...(target.files ?? [])]);
          target.value = "";
        }}
      />
    </>
  );
}

/** Pair it with a FileButton, which serves the keyboard and phones. */
export function DropZone({ hint, onFiles, children }: FileHandler & { hint: string; children: ReactNode }) {
  const [over, setOver] = useState(false);
  const ifFiles = (handle: (event: DragEvent) => void) => (event: DragEvent) => {
    if (!event.dataTransfer.types.includes("Files")) return;
    event.preventDefault();
    handle(event);
  };
  return (
    // biome-ignore lint/a11y/noStaticElementInteractions: see above
    <div
      className="drop-zone"
      onDragOver={ifFiles(() => setOver(true))}
      onDragLeave={({ currentTarget, relatedTarget }) => setOver(currentTarget.contains(relatedTarget as Node))}
      onDrop={ifFiles(({ dataTransfer }) => {
        setOver(false);
        onFiles([...dataTransfer.files]);
      })}
    >
      {children}
      {over && <div className="drop-hint">{hint}</div>}
    </div>
  );
}
