// Package worker does the worker steps of Cloudless workflows, and the service tasks of BPMN processes.
//
// A Worker leases tasks from a Service and passes each to a Handler. Client is the Service of a real fabric;
// package workertest has one for tests. A task runs at least once, and the first result counts.
//
// Client also deploys workflows, starts runs, publishes messages and completes human tasks.
package worker

import (
	"context"
	"encoding/json"
	"fmt"
	"time"
)

// ID names one attempt of a task.
type ID struct {
	Run     int64 `json:"runId,string"`
	Token   int64 `json:"token,string"`
	Attempt int64 `json:"attempt,string"` // from 1
	// Key is the same for all attempts, and is never used for another task. Use it to make effects idempotent.
	Key string `json:"key"`
}

// Task is one attempt of a step.
type Task struct {
	ID          ID                `json:"id"`
	Type        string            `json:"type"`
	Workflow    string            `json:"workflow"`
	Step        string            `json:"step"`
	Input       json.RawMessage   `json:"input"`
	Headers     map[string]string `json:"headers"`
	Retries     int64             `json:"retries,string"` // that are left after this attempt
	Traceparent string            `json:"traceparent"`
}

// Decode stores the task's input in the value that v points to.
func (t Task) Decode(v any) error {
	if len(t.Input) == 0 {
		return nil
	}
	if err := json.Unmarshal(t.Input, v); err != nil {
		return &Failure{Code: "InvalidInput", Message: err.Error(), Permanent: true}
	}
	return nil
}

// Handler does a task, and returns an output that encoding/json can encode. Any error fails the attempt; a *Failure
// also says how. The context ends when the task was cancelled or has timed out, or when the worker's Grace is over.
type Handler func(ctx context.Context, task Task) (output any, err error)

// Failure is how an attempt failed.
type Failure struct {
	Code    string // what `catch` and BPMN error events match; by default WorkerError
	Message string
	// Business marks an error that the workflow expects. It is never retried.
	Business   bool
	Payload    any           // the output of the step that catches it
	Permanent  bool          // gives up the retries that are left
	RetryAfter time.Duration // replaces the step's backoff
}

func (f *Failure) Error() string { return f.Code + ": " + f.Message }

// BusinessError returns an error that the workflow catches by its code.
func BusinessError(code, message string) error {
	return &Failure{Code: code, Message: message, Business: true}
}

// Poll asks for up to Limit tasks of a type, and waits for the first one for up to Wait.
type Poll struct {
	Type, Worker string
	Limit        int
	Lease, Wait  time.Duration
}

// Service is what a Worker needs of a fabric. Its methods return an *APIError for a refusal, and otherwise fail only
// when their context ends or no coordinator can be trusted. They may be called concurrently.
type Service interface {
	Poll(ctx context.Context, poll Poll) ([]Task, error)
	Renew(ctx context.Context, id ID, lease time.Duration) error
	Complete(ctx context.Context, id ID, output json.RawMessage) error
	Fail(ctx context.Context, id ID, failure Failure) error
}

// OutputRejected is the Reason for an output that broke the step's schema or a limit. The attempt has failed.
const OutputRejected = "OutputRejected"

// APIError is a refusal by a coordinator.
type APIError struct {
	Status  int    `json:"-"`
	Reason  string `json:"reason"` // such as TaskNotFound or RoleRequired
	Message string `json:"message"`
	Remedy  string `json:"remedy"`
}

func (e *APIError) Error() string {
	text := fmt.Sprintf("%s (%s)", e.Message, e.Reason)
	if e.Remedy != "" {
		text += "; " + e.Remedy
	}
	return text
}
