// The files of a project in the browser, and their way to the console's server.
import { formatBytes } from "@/ui";

/** Text, other bytes, or null for a removed file. */
export type Content = string | Uint8Array | null;

export interface Project {
  files: Record<string, Content>;
  /** Dropped, but too large or too many. The server refuses a project that needs one. */
  omitted: string[];
}

export const COMPOSE_FILE = /^(docker-)?compose\.ya?ml$/;

export function composeFileOf(files: Record<string, Content>): string | undefined {
  return Object.keys(files).find((path) => COMPOSE_FILE.test(path));
}

// As in cloudless/console/projects/pasted.py and manifests.py.
const FILE_BYTES_MAX = 1 << 20;
const BYTES_MAX = 4_000_000;
const FILES_MAX = 1000;
const OMITTED_MAX = 1000;
const NEVER_READ = /(^|\/)(\.git|node_modules)\//;

function contentOf(bytes: Uint8Array): Content {
  try {
    return bytes.includes(0) ? bytes : new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return bytes;
  }
}

const depthOf = (path: string) => path.split("/").length;

/** A dropped directory is the project's root; `directory` is its name. Shallow files come first within the limits. */
export async function readProject(dropped: [path: string, file: File | undefined][]) {
  const roots = new Set(dropped.map(([path]) => (path.includes("/") ? path.split("/")[0] : "")));
  const directory = roots.size === 1 ? ([...roots][0] ?? "") : "";
  const files = new Map<string, Content>();
  const omitted = new Set<string>();
  let bytes = 0;
  for (const [whole, file] of dropped.toSorted(([a], [b]) => depthOf(a) - depthOf(b))) {
    const path = directory ? whole.slice(directory.length + 1) : whole;
    const fits = file && file.size <= FILE_BYTES_MAX && bytes + file.size <= BYTES_MAX && files.size < FILES_MAX;
    if (fits && !NEVER_READ.test(path)) {
      bytes += file.size;
      files.set(path, contentOf(new Uint8Array(await file.arrayBuffer())));
    } else omitted.add(path.replace(/((^|\/)(\.git|node_modules)\/).*/, "$1…"));
  }
  if (omitted.size > OMITTED_MAX || !files.size) {
    const limits = `${FILES_MAX} files of ${formatBytes(FILE_BYTES_MAX)} each, and ${formatBytes(BYTES_MAX)} in all`;
    throw new Error(`this is empty, or too large: the console takes ${limits}; use \`cloudlessctl compose up\``);
  }
  return { directory, files: Object.fromEntries(files), omitted: [...omitted] };
}

function base64(content: string | Uint8Array): string {
  const bytes = typeof content === "string" ? new TextEncoder().encode(content) : content;
  return btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
}

export function encoded({ files, omitted }: Project) {
  const entries = Object.entries(files).map(([path, content]) => [path, content === null ? null : base64(content)]);
  return { files: Object.fromEntries(entries), omitted };
}
