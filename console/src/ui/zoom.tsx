// Parts of a diagram that can be zoomed.
import { Maximize, Minus, Plus } from "lucide-react";
import { useLayoutEffect, useRef, useState } from "react";
import { IconButton } from "./button";
import "./zoom.css";

/** In the top right corner of the nearest positioned element. */
export function ZoomButtons(props: { onIn(): void; onOut(): void; onFit(): void }) {
  return (
    <div className="zoom">
      <IconButton icon={Plus} label="Zoom in" onClick={props.onIn} />
      <IconButton icon={Minus} label="Zoom out" onClick={props.onOut} />
      <IconButton icon={Maximize} label="Fit to view" onClick={props.onFit} />
    </div>
  );
}

/** The width of the element that gets the ref. 0 until it is measured. */
export function useWidth() {
  const ref = useRef<HTMLDivElement>(null);
  const [width, setWidth] = useState(0);
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([entry]) => setWidth(Math.round(entry?.contentRect.width ?? 0)));
    if (ref.current) observer.observe(ref.current);
    return () => observer.disconnect();
  }, []);
  return [ref, width] as const;
}
