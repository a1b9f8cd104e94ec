import { createRoot } from "react-dom/client";
import { AREAS } from "./app/areas";

const area = AREAS.find(({ segments }) => segments.includes(location.pathname.split("/")[1] ?? ""));
const root = document.getElementById("root");
if (root && area) createRoot(root).render(<area.Routes />);
