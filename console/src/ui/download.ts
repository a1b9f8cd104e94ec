/** Without a name, the response's header names the file. */
export function saveUrl(url: string, name = ""): void {
  Object.assign(document.createElement("a"), { href: url, download: name }).click();
}

export function saveText(name: string, text: string, type: string): void {
  const url = URL.createObjectURL(new Blob([text], { type }));
  saveUrl(url, name);
  setTimeout(() => URL.revokeObjectURL(url), 60_000);
}
