import "./styles/tokens.css";
import "./styles/base.css";
import "./styles/layout.css";
import "./styles/controls.css";
import "./styles/content.css";
import "./styles/table.css";
import { createRoot } from "react-dom/client";
import { App } from "./app/app";
import { logInFromUrl } from "./app/login";

const root = createRoot(document.getElementById("root") as HTMLElement);

function start(): void {
  logInFromUrl().then(
    () => root.render(<App loginError={undefined} />),
    (error: unknown) => root.render(<App loginError={error} />),
  );
}

// A login link pasted into an open tab changes only the fragment.
addEventListener("hashchange", start);
start();
