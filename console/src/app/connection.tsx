import { WifiOff } from "lucide-react";
import { useEffect, useState, useSyncExternalStore } from "react";
import { isRetryable } from "@/api/client";
import { queryClient } from "@/api/queries";
import { useStore } from "@/api/store";
import { interruptedStreams } from "@/api/streams";

const cache = queryClient.getQueryCache();
const subscribe = (listener: () => void) => cache.subscribe(() => queueMicrotask(listener));
const retrying = () => cache.getAll().some((query) => query.isActive() && isRetryable(query.state.fetchFailureReason));

// An election is usually over before the banner would appear.
const GRACE_MS = 1500;

export function ConnectionBanner() {
  const streams = useStore(interruptedStreams);
  const down = useSyncExternalStore(subscribe, retrying) || streams > 0;
  const [shown, setShown] = useState(false);
  useEffect(() => {
    const timer = setTimeout(() => setShown(down), down ? GRACE_MS : 0);
    return () => clearTimeout(timer);
  }, [down]);
  return (
    <div className="banner-slot" role="status">
      {shown && (
        <p className="banner tone-warn">
          <WifiOff />
          <span>
            <span className="strong">Disconnected.</span> This page may be out of date. Reconnecting…
          </span>
        </p>
      )}
    </div>
  );
}
