// Parts of a diagram that can be zoomed.
import { Maximize, Minus, Plus } from "lucide-react";
import { useLayoutEffect, useRef, useState } from "react";
import { Button } from "./button";
import "./zoom.css";

/** In the top right corner of the nearest positioned element. */
export function ZoomButtons(props: { onIn(): void; onOut(): void; onFit(): void }) {
  return (
    <div className="zoom">
      <Button variant="ghost" small icon={Plus} aria-label="Zoom in" onClick={props.onIn} />
      <Button variant="ghost" small icon={Minus} aria-label="Zoom out" onClick={props.onOut} />
      <Button variant="ghost" small icon={Maximize} aria-label="Fit to view" onClick={props.onFit} />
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
