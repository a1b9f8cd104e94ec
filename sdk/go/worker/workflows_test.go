package worker

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"testing"
	"time"
)

func TestARetryKeepsItsRequestIDAndStatesItsAge(t *testing.T) {
	var ids, ages []string
	server := serve(t, func(w http.ResponseWriter, r *http.Request) {
		ids, ages = append(ids, r.Header.Get("Cloudless-Request-Id")), append(ages, r.Header.Get("Cloudless-Request-Age"))
		if len(ids) == 1 {
			w.WriteHeader(503)
		}
		fmt.Fprint(w, `{"run": {"id": "7"}}`)
	})
	client := clientOf(t, configFor(t, server))
	for range 2 {
		if run := must(client.StartRun(t.Context(), Start{Workflow: "w"})); run.ID != 7 {
			t.Fatal(run)
		}
	}
	if ids[0] == "" || ids[0] != ids[1] || ids[1] == ids[2] || ages[0] != "" || ages[1] == "" || ages[2] != "" {
		t.Fatal(ids, ages)
	}
}

func TestHumanTasksReadsEveryPage(t *testing.T) {
	server := serve(t, func(w http.ResponseWriter, r *http.Request) {
		pages := map[string]string{"": `{"nextPageToken": "1.2"}`, "1.2": `{"tasks": [{"runId": "3"}]}`}
		fmt.Fprint(w, pages[r.URL.Query().Get("pageToken")])
	})
	if tasks := must(clientOf(t, configFor(t, server)).HumanTasks(t.Context(), 0)); len(tasks) != 1 || tasks[0].Run != 3 {
		t.Fatal(tasks)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func refused(t *testing.T, err error, reason string) {
	t.Helper()
	if refusal, ok := errors.AsType[*APIError](err); !ok || refusal.Reason != reason {
		t.Errorf("want %s, got %v", reason, err)
	}
}

const process = `<definitions xmlns="http://www.omg.org/spec/BPMN/20100524/MODEL">
  <process id="p" isExecutable="true">
    <startEvent id="start"/><userTask id="ask"/><sequenceFlow id="f" sourceRef="start" targetRef="ask"/>
  </process>
</definitions>`

const waiting = `
apiVersion: cloudless.dev/v1
kind: Workflow
metadata: {name: waiting%s}
spec:
  steps:
    - {name: go, wait: {message: go, key: "a&b"}}
    - {name: ask, needs: [go], form: {schema: {required: [n]}}}
`

// test/integration/test_go_worker.py runs this test with a coordinator.
func TestWithACoordinator(t *testing.T) {
	if os.Getenv("CLOUDLESS_TEST_COORDINATOR") == "" {
		t.Skip("it needs a coordinator")
	}
	client, ctx := must(NewClient(ConfigFromEnv())), t.Context()
	for _, want := range []string{"created", "unchanged"} {
		if got := must(client.DeployBPMN(ctx, "process", BPMN{XML: process})); got.Changed != want || got.Generation != 1 {
			t.Fatal(got)
		}
	}
	run := must(client.StartRun(ctx, Start{Workflow: "process", Key: "once"}))
	if again := must(client.StartRun(ctx, Start{Workflow: "process", Key: "once"})); again.ID != run.ID {
		t.Fatal(run, again)
	}
	if err := client.CompleteHumanTask(ctx, HumanTask{Run: run.ID, Step: "ask"}, map[string]int{"n": 1}); err != nil {
		t.Fatal(err)
	}
	if run = must(client.GetRun(ctx, run.ID)); run.Phase != "Succeeded" || string(run.Output) != `{"n": 1}` {
		t.Fatal(run, string(run.Output))
	}

	_, err := client.Deploy(ctx, "waiting", []byte("kind: ["))
	refused(t, err, "BadManifest")
	_, err = client.Deploy(ctx, "process", fmt.Appendf(nil, waiting, ""))
	refused(t, err, "Contradiction")
	_, err = client.Deploy(ctx, "waiting", fmt.Appendf(nil, waiting, ", namespace: other"))
	refused(t, err, "Contradiction")
	_, err = client.StartRun(ctx, Start{Workflow: "waiting"})
	refused(t, err, "WorkflowNotFound")

	must(client.Deploy(ctx, "waiting", fmt.Appendf(nil, waiting, "")))
	run = must(client.StartRun(ctx, Start{Workflow: "waiting"}))
	if got := must(client.Publish(ctx, Message{Name: "go", CorrelationKey: "z", TTL: time.Minute})); !got.Buffered {
		t.Fatal(got)
	}
	if got := must(client.Publish(ctx, Message{Name: "go", CorrelationKey: "a&b"})); got.Receivers[0].Run != run.ID {
		t.Fatal(got)
	}
	task := must(client.HumanTasks(ctx, 0))[0]
	refused(t, client.CompleteHumanTask(ctx, task, map[string]int{}), "InvalidOutput")
	if err := client.CompleteHumanTask(ctx, task, map[string]int{"n": 1}); err != nil {
		t.Fatal(err)
	}
	refused(t, client.CompleteHumanTask(ctx, task, map[string]int{"n": 2}), "RunFinished")
}
