// A BPMN diagram with the tokens and incidents of a run. The licence of bpmn-js requires its watermark to stay visible.
import NavigatedViewer from "bpmn-js/lib/NavigatedViewer";
import "bpmn-js/dist/assets/diagram-js.css";
import "bpmn-js/dist/assets/bpmn-js.css";
import type Canvas from "diagram-js/lib/core/Canvas";
import type ElementRegistry from "diagram-js/lib/core/ElementRegistry";
import type Overlays from "diagram-js/lib/features/overlays/Overlays";
import { type KeyboardEvent, type ReactNode, useEffect, useRef, useState } from "react";
import { Loading, plural } from "@/ui";
import { useWidth, ZoomButtons } from "@/ui/zoom";
import "./bpmn.css";
import { withDiagram, withoutColours } from "./bpmn-source";
import { selectStep } from "./panel";
import { nameOf, type Run, type Step, stateOfStep, styleOfState } from "./states";

interface BpmnProps {
  xml: string;
  steps: Step[];
  run: Run | undefined;
  selected: string;
  /** Shown if the file cannot be drawn. */
  fallback: ReactNode;
}

const MARGIN = 32;
const HEIGHT_MAX = 560;
const READABLE_SCALE = 0.6;
const COLOURS = {
  defaultFillColor: "var(--surface)",
  defaultStrokeColor: "var(--muted)",
  defaultLabelColor: "var(--text)",
};

/** Gives the frame the height of the diagram. If that is too wide at `scaleMin`, its left part is shown. */
function fit(canvas: Canvas, frame: HTMLElement | null, scaleMin = 0.05): void {
  if (!frame) return;
  const { inner } = canvas.viewbox();
  const scales = [(frame.clientWidth - 2 * MARGIN) / inner.width, HEIGHT_MAX / inner.height, 1.1];
  const scale = Math.max(Math.min(...scales), scaleMin);
  frame.style.height = `${Math.min(Math.max(inner.height * scale, 140), HEIGHT_MAX) + 3 * MARGIN}px`;
  canvas.resized();
  const [width, height] = [frame.clientWidth / scale, frame.clientHeight / scale];
  const start = (at: number, size: number, room: number) => at - Math.max((room - size) / 2, MARGIN / scale);
  canvas.viewbox({ x: start(inner.x, inner.width, width), y: start(inner.y, inner.height, height), width, height });
}

function counter(kind: "token" | "incident", count: number): HTMLElement {
  const element = document.createElement("span");
  element.className = `bpmn-count bpmn-${kind}`;
  element.textContent = kind === "incident" && count === 1 ? "!" : String(count);
  element.title = plural(count, kind);
  return element;
}

/** An incident inside a collapsed subprocess also counts for the subprocess, which is all that may be visible. */
function countsOf(run: Run | undefined, isCollapsed: (id: string) => boolean) {
  const counts = new Map<string, { token: number; incident: number }>();
  const scopes = new Map(run?.steps.map(({ id, scope }) => [id, scope]));
  const add = (id: string, kind: "token" | "incident") => {
    const count = counts.get(id) ?? { token: 0, incident: 0 };
    counts.set(id, { ...count, [kind]: count[kind] + 1 });
  };
  for (const { step, role, status } of run?.tokens ?? []) {
    if (status !== "incident") {
      if (role === "step" || role === "item") add(step, "token");
      continue;
    }
    add(step, "incident");
    for (let scope = scopes.get(step); scope; scope = scopes.get(scope)) if (isCollapsed(scope)) add(scope, "incident");
  }
  return counts;
}

function decorate(viewer: NavigatedViewer, { steps, run, selected }: Omit<BpmnProps, "xml" | "fallback">): void {
  const [registry, overlays] = [viewer.get<ElementRegistry>("elementRegistry"), viewer.get<Overlays>("overlays")];
  const counts = countsOf(run, (id) => registry.get(id)?.collapsed === true);
  overlays.remove({ type: "count" });
  for (const step of steps) {
    const element = registry.get(step.id);
    if (!element) continue;
    const state = run ? stateOfStep(run, step) : "";
    const { token = 0, incident = 0 } = counts.get(step.id) ?? {};
    const facts = [nameOf(step), state && styleOfState(state).label, token && plural(token, "token")];
    const attributes = {
      role: "button",
      tabindex: "0",
      "aria-label": facts.filter(Boolean).join(", "),
      "aria-pressed": String(step.id === selected),
      // An armed boundary event waits, but no token is at it.
      "data-tone": step.host && !token && !incident && state === "waiting" ? "neutral" : styleOfState(state).tone,
    };
    for (const [name, value] of Object.entries(attributes)) registry.getGraphics(element).setAttribute(name, value);
    if (token) overlays.add(step.id, "count", { position: { bottom: 12, left: -10 }, html: counter("token", token) });
    if (incident) {
      overlays.add(step.id, "count", { position: { top: -10, right: 12 }, html: counter("incident", incident) });
    }
  }
}

export default function Bpmn({ xml, steps, run, selected, fallback }: BpmnProps) {
  const [frame, width] = useWidth();
  const container = useRef<HTMLDivElement>(null);
  const [viewer, setViewer] = useState<NavigatedViewer>();
  const [failed, setFailed] = useState(false);
  const [ids] = useState(() => steps.filter(({ scope }) => !scope).map(({ id }) => id));
  useEffect(() => {
    const created = new NavigatedViewer({ container: container.current ?? undefined, bpmnRenderer: COLOURS });
    let current = true;
    created.on<{ element: { id: string; labelTarget?: { id: string } } }>("element.click", ({ element }) =>
      selectStep((element.labelTarget ?? element).id),
    );
    // The wheel scrolls the page.
    created.get<{ toggle(enabled: boolean): void }>("zoomScroll").toggle(false);
    const open = async () => {
      const drawn = await withDiagram(xml, ids);
      if (!current) return;
      await created.importXML(withoutColours(drawn.xml), drawn.diagram);
      const registry = created.get<ElementRegistry>("elementRegistry");
      if (!ids.every((id) => registry.get(id))) throw new Error("the diagram lacks an element");
      created.on("root.set", 1, () => fit(created.get<Canvas>("canvas"), container.current));
      if (current) setViewer(created);
    };
    open().catch(() => current && setFailed(true));
    return () => {
      current = false;
      created.destroy();
    };
  }, [xml, ids]);
  useEffect(() => viewer && decorate(viewer, { steps, run, selected }), [viewer, steps, run, selected]);
  const canvas = viewer?.get<Canvas>("canvas");
  useEffect(() => {
    if (!canvas || width === 0) return;
    fit(canvas, container.current, READABLE_SCALE);
    const active = steps.find(
      ({ scope, host, state }) => !scope && !host && ["incident", "running", "waiting"].includes(state),
    );
    if (active && canvas.findRoot(active.id) === canvas.getRootElement()) canvas.scrollToElement(active.id, MARGIN);
  }, [canvas, width]);

  if (failed) {
    return (
      <>
        <p className="hint bpmn-note">The file has no complete diagram, so its elements are shown as a graph.</p>
        {fallback}
      </>
    );
  }
  const idAt = (target: EventTarget) => (target as Element).closest(".djs-shape")?.getAttribute("data-element-id");
  const onKeyDown = (event: KeyboardEvent) => {
    const id = idAt(event.target);
    if (!id || !["Enter", " "].includes(event.key)) return;
    event.preventDefault();
    selectStep(id);
  };
  const zoom = (factor: number) => canvas?.zoom(Math.min(Math.max(canvas.zoom() * factor, 0.05), 4));
  return (
    <div ref={frame} className="bpmn">
      {/* biome-ignore lint/a11y/noStaticElementInteractions: the elements of the diagram are the buttons */}
      <div
        ref={container}
        className="bpmn-canvas"
        onKeyDown={onKeyDown}
        onFocus={({ target }) => {
          const id = idAt(target);
          if (id && target.matches(":focus-visible")) canvas?.scrollToElement(id, MARGIN);
        }}
        // The viewer follows only a mouse.
        onPointerMove={({ pointerType, movementX: dx, movementY: dy }) =>
          pointerType === "touch" && canvas?.scroll({ dx, dy })
        }
      />
      {!viewer && <Loading />}
      {canvas && (
        <ZoomButtons onIn={() => zoom(1.4)} onOut={() => zoom(1 / 1.4)} onFit={() => fit(canvas, container.current)} />
      )}
    </div>
  );
}
