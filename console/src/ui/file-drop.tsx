import "./file-drop.css";
import { type ComponentProps, type DragEvent, type ReactNode, useRef, useState } from "react";
import { Button } from "./button";

interface FileHandler {
  onFiles(files: File[]): void;
}

type FileButtonProps = FileHandler & { multiple?: boolean; directory?: boolean } & ComponentProps<typeof Button>;

export function FileButton({ onFiles, multiple, directory, ...button }: FileButtonProps) {
  const input = useRef<HTMLInputElement>(null);
  return (
    <>
      <Button {...button} onClick={() => input.current?.click()} />
      <input
        ref={input}
        type="file"
        hidden
        multiple={multiple}
        {...(directory && { webkitdirectory: "" })}
        onChange={({ target }) => {
          onFiles([...(target.files ?? [])]);
          target.value = "";
        }}
      />
    </>
  );
}

/** By relative path. A directory that was not read has no file, and a path that ends with "/…". */
export type Dropped = [path: string, file: File | undefined][];

const ENTRIES_MAX = 5000;

async function entriesOf(directory: FileSystemDirectoryEntry): Promise<FileSystemEntry[] | undefined> {
  const reader = directory.createReader();
  const all: FileSystemEntry[] = [];
  while (all.length < ENTRIES_MAX) {
    const batch = await new Promise<FileSystemEntry[]>((done, fail) => reader.readEntries(done, fail));
    if (!batch.length) return all;
    all.push(...batch);
  }
  return undefined;
}

async function treeOf({ items, files }: DataTransfer): Promise<Dropped> {
  const entries = [...items].flatMap((item) => item.webkitGetAsEntry() ?? []);
  if (!entries.length) return [...files].map((file) => [file.name, file]);
  const found: Dropped = [];
  for (const entry of entries) {
    const path = entry.fullPath.slice(1);
    if (entry.isFile) {
      const file = await new Promise<File | undefined>((done) =>
        (entry as FileSystemFileEntry).file(done, () => done(undefined)),
      );
      found.push([path, file]);
      continue;
    }
    const isRead = entries.length < ENTRIES_MAX && ![".git", "node_modules"].includes(entry.name);
    const below = isRead && (await entriesOf(entry as FileSystemDirectoryEntry).catch(() => undefined));
    if (below) entries.push(...below);
    else found.push([`${path}/…`, undefined]);
  }
  return found;
}

interface DropZoneProps extends Partial<FileHandler> {
  hint: string;
  /** Instead of `onFiles`, for a zone that also takes directories. */
  onTree?(dropped: Dropped): void;
  children: ReactNode;
}

/** Pair it with a FileButton, which serves the keyboard and phones. */
export function DropZone({ hint, onFiles, onTree, children }: DropZoneProps) {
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
        onFiles?.([...dataTransfer.files]);
        if (onTree) void treeOf(dataTransfer).then(onTree);
      })}
    >
      {children}
      {over && <div className="drop-hint">{hint}</div>}
    </div>
  );
}
