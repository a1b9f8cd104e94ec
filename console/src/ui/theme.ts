import { Store } from "@/api/store";

export type Theme = "system" | "light" | "dark";

const KEY = "cloudless.theme";
const saved = localStorage.getItem(KEY);

export const theme = new Store<Theme>(saved === "light" || saved === "dark" ? saved : "system");
document.documentElement.dataset.theme = theme.get();

export function setTheme(next: Theme): void {
  localStorage.setItem(KEY, next);
  document.documentElement.dataset.theme = next;
  theme.set(next);
}
