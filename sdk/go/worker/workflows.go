package worker

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/url"
	"strconv"
	"time"
)

// Deployment is the result of Deploy and DeployBPMN.
type Deployment struct {
	Changed    string // created, updated or unchanged
	Generation int64  // counts the versions of the workflow, from 1
	Warnings   []string
}

// BPMN is a process with the files that it refers to.
type BPMN struct {
	XML       string            `json:"xml"`
	ProcessID string            `json:"processId"` // needed only if the file has several executable processes
	Forms     map[string]string `json:"forms"`     // the JSON text of Camunda forms, by form id
	Decisions map[string]string `json:"decisions"` // the XML text of DMN files, by name
}

// Start describes a new run.
type Start struct {
	Workflow string
	Input    any    // a value that encoding/json can encode
	Key      string // optional; while a run with this key is kept, starting it again returns that run
}

// Run is the state of a workflow run.
type Run struct {
	ID       int64           `json:"id,string"`
	Workflow string          `json:"workflow"`
	Phase    string          `json:"phase"`  // Queued, Running, Succeeded, Failed or Cancelled
	Output   json.RawMessage `json:"output"` // only GetRun returns it, once the run has succeeded
	Error    struct{ Code, Message, Step string }
}

// Message resumes the runs that wait for its name and correlation key, and starts the workflows that start on it.
type Message struct {
	Name, CorrelationKey string
	Payload              any           // a value that encoding/json can encode
	TTL                  time.Duration // how long it is kept for a run that does not wait yet; 0: it is not kept
	ID                   string        // optional; a second message with this ID has no effect for at least 10 minutes
}

// Receipt says what a Message has reached. It was dropped if it has no receivers and is not buffered.
type Receipt struct {
	Receivers []struct {
		Workflow string
		Run      int64 `json:"run,string"`
		Started  bool  // the message started this run
	}
	Buffered bool
}

// HumanTask is an open form, approval or BPMN user task.
type HumanTask struct {
	Run                              int64 `json:"runId,string"`
	Key, Workflow, Step, Type, Title string
}

// Deploy creates or replaces the workflow of this name from one Workflow manifest, in YAML or JSON.
func (c *Client) Deploy(ctx context.Context, name string, manifest []byte) (Deployment, error) {
	return c.deploy(ctx, name, "application/yaml", manifest)
}

// DeployBPMN creates or replaces the workflow of this name from a BPMN process.
func (c *Client) DeployBPMN(ctx context.Context, name string, process BPMN) (Deployment, error) {
	body, err := encode(fields{"spec": fields{"bpmn": process}})
	if err != nil {
		return Deployment{}, err
	}
	return c.deploy(ctx, name, jsonType, body)
}

func (c *Client) deploy(ctx context.Context, name, contentType string, body []byte) (Deployment, error) {
	var answer struct {
		Changed  string
		Warnings []string
		Workflow struct {
			Generation int64 `json:"generation,string"`
		}
	}
	path := c.inNamespace("/v1/workflows/"+url.PathEscape(name), url.Values{})
	err := c.do(ctx, request{method: "PUT", path: path, contentType: contentType, body: body, id: rand.Text()}, &answer)
	return Deployment{answer.Changed, answer.Workflow.Generation, answer.Warnings}, err
}

// StartRun starts a run on the current version of a workflow, and does not wait for it.
func (c *Client) StartRun(ctx context.Context, start Start) (Run, error) {
	var answer struct{ Run Run }
	err := c.write(ctx, "/v1/executions", fields{"workflow": start.Workflow, "input": start.Input, "key": start.Key}, &answer)
	return answer.Run, err
}

// GetRun returns the current state of a run.
func (c *Client) GetRun(ctx context.Context, id int64) (Run, error) {
	var answer struct{ Run Run }
	path := c.inNamespace(fmt.Sprintf("/v1/executions/%d", id), url.Values{})
	err := c.do(ctx, request{method: "GET", path: path}, &answer)
	return answer.Run, err
}

// Publish publishes a message in the client's namespace.
func (c *Client) Publish(ctx context.Context, message Message) (Receipt, error) {
	var receipt Receipt
	body := fields{"name": message.Name, "correlationKey": message.CorrelationKey, "payload": message.Payload}
	body["ttlMs"], body["id"] = message.TTL.Milliseconds(), message.ID
	err := c.write(ctx, "/v1/messages", body, &receipt)
	return receipt, err
}

// HumanTasks lists the open tasks of a run that the caller may complete, or those of all runs if run is 0.
func (c *Client) HumanTasks(ctx context.Context, run int64) ([]HumanTask, error) {
	var tasks []HumanTask
	query := url.Values{"runId": {strconv.FormatInt(run, 10)}, "mine": {"true"}}
	for {
		var page struct {
			Tasks         []HumanTask
			NextPageToken string
		}
		if err := c.do(ctx, request{method: "GET", path: c.inNamespace("/v1/tasks", query)}, &page); err != nil {
			return nil, err
		}
		if tasks = append(tasks, page.Tasks...); page.NextPageToken == "" {
			return tasks, nil
		}
		query.Set("pageToken", page.NextPageToken)
	}
}

// CompleteHumanTask answers a task, which needs its Run and either its Key or its Step. The output of an approval has
// "approved", and may have "comment". An output that does not match the form is refused, and the task stays open.
func (c *Client) CompleteHumanTask(ctx context.Context, task HumanTask, output any) error {
	path := fmt.Sprintf("/v1/executions/%d/resume", task.Run)
	return c.write(ctx, path, fields{"key": task.Key, "step": task.Step, "output": output}, &struct{}{})
}

// write posts with a request id, so that the call takes effect once however often it is retried.
func (c *Client) write(ctx context.Context, path string, message fields, answer any) error {
	return c.post(ctx, request{path: path, id: rand.Text()}, message, answer)
}

func (c *Client) inNamespace(path string, query url.Values) string {
	query.Set("namespace", orDefault(c.config.Namespace, "default"))
	return path + "?" + query.Encode()
}
