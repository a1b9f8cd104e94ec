// Prepares a BPMN file for the viewer.

// The automatic layout runs on the page's thread, and its time grows much faster than the file.
const LAID_OUT_MAX = 200;
const COLOUR_NAMESPACES = [
  "http://bpmn.io/schema/bpmn/biocolor/1.0",
  "http://www.omg.org/spec/BPMN/non-normative/color/1.0",
];

const parse = (xml: string) => new DOMParser().parseFromString(xml, "application/xml");
const named = (parent: Document | Element, name: string) => [...parent.getElementsByTagNameNS("*", name)];

/** The file with a diagram that shows the elements `ids`, and the id of that diagram. It is laid out if it has none. */
export async function withDiagram(xml: string, ids: string[]): Promise<{ xml: string; diagram?: string }> {
  const file = parse(xml);
  const wanted = new Set<string | null>(ids);
  const diagrams = named(file, "BPMNDiagram");
  const shows = (diagram: Element) =>
    named(diagram, "BPMNShape").some((each) => wanted.has(each.getAttribute("bpmnElement")));
  const found = diagrams.find(shows);
  if (found) return { xml, diagram: found.id || undefined };

  // The layout takes the first process, and follows `incoming` and `outgoing`, which a file may leave out.
  const others = named(file, "process").filter((process) => ![...process.children].some(({ id }) => wanted.has(id)));
  for (const each of [
    ...diagrams,
    ...others,
    ...named(file, "collaboration"),
    ...named(file, "incoming"),
    ...named(file, "outgoing"),
  ]) {
    each.remove();
  }
  const flows = named(file, "sequenceFlow");
  if (flows.length > LAID_OUT_MAX || ids.length > LAID_OUT_MAX) throw new Error("the process is too large to lay out");
  const elements = new Map(named(file, "*").map((each) => [each.getAttribute("id"), each]));
  for (const flow of flows) {
    for (const [end, name] of [
      ["sourceRef", "outgoing"],
      ["targetRef", "incoming"],
    ] as const) {
      const reference = file.createElementNS(flow.namespaceURI, flow.prefix ? `${flow.prefix}:${name}` : name);
      reference.textContent = flow.id;
      elements.get(flow.getAttribute(end))?.append(reference);
    }
  }
  const { layoutProcess } = await import("bpmn-auto-layout");
  return { xml: await layoutProcess(new XMLSerializer().serializeToString(file)) };
}

/** Colours show the state of a run, and the author's would be unreadable in one of the themes. */
export function withoutColours(xml: string): string {
  const file = parse(xml);
  for (const element of named(file, "BPMNDiagram").flatMap((diagram) => named(diagram, "*"))) {
    for (const attribute of [...element.attributes]) {
      if (COLOUR_NAMESPACES.includes(attribute.namespaceURI ?? "")) element.removeAttributeNode(attribute);
    }
  }
  return new XMLSerializer().serializeToString(file);
}
