import { Store, useStore } from "@/api/store";

export type Theme = "system" | "light" | "dark";

const KEY = "cloudless.theme";
const system = matchMedia("(prefers-color-scheme: dark)");
const saved = localStorage.getItem(KEY);

export const theme = new Store<Theme>(saved === "light" || saved === "dark" ? saved : "system");
const dark = new Store(false);

function apply(): void {
  document.documentElement.dataset.theme = theme.get();
  dark.set(theme.get() === "system" ? system.matches : theme.get() === "dark");
}

export function setTheme(next: Theme): void {
  localStorage.setItem(KEY, next);
  theme.set(next);
  apply();
}

system.addEventListener("change", apply);
apply();

/** For libraries that cannot take their colours from CSS variables. */
export function useDark(): boolean {
  return useStore(dark);
}
