import { useNamespace } from "@/api";
import { Page } from "@/ui";
import { EventList } from "@/ui/events";

export function EventsPage() {
  const { namespace } = useNamespace();
  return (
    <Page title="Events" description="What happened in the fabric, newest first.">
      <EventList namespace={namespace} />
    </Page>
  );
}
