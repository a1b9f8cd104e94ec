// The console's routes for objects.
import { ApiError, csrfToken, request, withQuery } from "@/api";
import { networkError } from "@/api/client";
import { saveUrl } from "@/ui";

export type BucketName = { namespace: string; bucket: string };
export type ObjectName = BucketName & { key: string };

export interface StoredObject {
  key: string;
  size: number;
  modifiedAtMs: number;
}

export interface Listing {
  prefixes: string[];
  objects: StoredObject[];
  nextPageToken: string;
}

export function listObjects(query: BucketName & { prefix: string; pageToken?: string }, signal?: AbortSignal) {
  return request<Listing>("GET", "/console/objects", { query, signal });
}

export async function exists({ key, ...place }: ObjectName, signal: AbortSignal): Promise<boolean> {
  // A key sorts before all that it is a prefix of.
  return (await listObjects({ ...place, prefix: key }, signal)).objects[0]?.key === key;
}

export function deleteObject(query: ObjectName): Promise<unknown> {
  return request("DELETE", "/console/object", { query });
}

/** The browser saves it as a file, without holding it in the page's memory. */
export async function download(query: ObjectName): Promise<void> {
  saveUrl((await request<{ url: string }>("POST", "/console/object:link", { query })).url);
}

/** Only XMLHttpRequest reports the progress of a request's body. */
export function putObject(name: ObjectName, file: File, onProgress: (bytes: number) => void, signal: AbortSignal) {
  return new Promise<void>((resolve, reject) => {
    signal.throwIfAborted();
    const xhr = new XMLHttpRequest();
    xhr.open("PUT", withQuery("/console/object", name));
    xhr.setRequestHeader("X-Cloudless-CSRF", csrfToken.get());
    xhr.responseType = "json";
    xhr.upload.onprogress = ({ loaded }) => onProgress(loaded);
    xhr.onload = () => {
      const unexplained = { message: `the server answered with status ${xhr.status}` };
      if (xhr.status === 200) resolve();
      else reject(new ApiError(xhr.response?.error ?? unexplained));
    };
    xhr.onerror = xhr.onabort = () => reject(networkError());
    signal.addEventListener("abort", () => xhr.abort());
    xhr.send(file);
  });
}
