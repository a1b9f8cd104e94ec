package worker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"runtime/debug"
	"sync"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

const (
	pollWait        = 20 * time.Second
	giveBackTimeout = 2 * time.Second
	maxPolled       = 1000
	maxMessageRunes = 2000
)

// Worker does the tasks of one type. Service, Type and Handler are required.
type Worker struct {
	Service Service
	Type    string
	Handler Handler

	Name        string        // for the history of runs; by default that of the credential
	Concurrency int           // tasks at once; by default 8
	Lease       time.Duration // until a task of a dead worker is offered again; by default 30 s
	Grace       time.Duration // that running tasks get when the worker stops; by default 25 s

	TracerProvider trace.TracerProvider // by default the global one
	Log            *log.Logger          // by default the standard logger
}

// Run works until ctx ends, and then returns nil, or until a poll is refused. Either way it first lets running tasks
// finish. After Grace, it ends their contexts, waits for their handlers, and gives the tasks back.
func (w Worker) Run(ctx context.Context) error {
	w.Concurrency, w.Log = orDefault(w.Concurrency, 8), orDefault(w.Log, log.Default())
	w.Lease, w.Grace = orDefault(w.Lease, 30*time.Second), orDefault(w.Grace, 25*time.Second)
	if w.Service == nil || w.Type == "" || w.Handler == nil {
		return errors.New("a worker needs a Service, a Type and a Handler")
	}
	if w.Concurrency < 0 || w.Lease < time.Millisecond {
		return errors.New("a worker's Concurrency must be positive, and its Lease at least 1 ms")
	}
	if w.TracerProvider == nil {
		w.TracerProvider = otel.GetTracerProvider()
	}
	working, abort := context.WithCancel(context.Background())
	defer abort()
	var running sync.WaitGroup
	err := w.poll(ctx, working, &running)
	grace := time.AfterFunc(w.Grace, abort)
	defer grace.Stop()
	running.Wait()
	return err
}

// poll leases no more tasks than it can start at once.
func (w Worker) poll(ctx, working context.Context, running *sync.WaitGroup) error {
	slots := make(chan struct{}, w.Concurrency)
	for ctx.Err() == nil {
		select {
		case slots <- struct{}{}:
			<-slots // only this loop takes slots, so one stays free
		case <-ctx.Done():
			return nil
		}
		limit := min(cap(slots)-len(slots), maxPolled)
		tasks, err := w.Service.Poll(ctx, Poll{Type: w.Type, Worker: w.Name, Limit: limit, Lease: w.Lease, Wait: pollWait})
		if err != nil && ctx.Err() == nil {
			return fmt.Errorf("cannot poll for tasks of type %s: %w", w.Type, err)
		}
		for _, task := range tasks {
			slots <- struct{}{}
			running.Add(1)
			go func(task Task) {
				defer func() { <-slots; running.Done() }()
				w.serve(working, task)
			}(task)
		}
	}
	return nil
}

func (w Worker) serve(working context.Context, task Task) {
	ctx := propagation.TraceContext{}.Extract(working, propagation.MapCarrier{"traceparent": task.Traceparent})
	ctx, span := w.TracerProvider.Tracer("cloudless.dev/sdk/worker").Start(ctx, "task "+task.Type,
		trace.WithSpanKind(trace.SpanKindConsumer),
		trace.WithAttributes(
			attribute.String("cloudless.workflow", task.Workflow),
			attribute.String("cloudless.step", task.Step),
			attribute.Int64("cloudless.run", task.ID.Run),
			attribute.Int64("cloudless.attempt", task.ID.Attempt),
		))
	defer span.End()

	leased, release := context.WithCancel(ctx)
	renewed := make(chan struct{})
	go func() {
		defer close(renewed)
		defer release()
		w.renew(leased, task.ID)
	}()
	output, failure := w.handle(leased, task)
	interrupted := leased.Err() != nil
	release()
	<-renewed

	var err error
	if failure == nil || !interrupted { // the failure of an interrupted handler says nothing about the task
		failure, err = w.report(ctx, task.ID, output, failure)
	}
	if working.Err() != nil {
		w.giveBack(task.ID)
	}
	// A span gets only the code: a message may hold personal data.
	if err != nil {
		span.SetStatus(codes.Error, "ResultNotAccepted")
		w.Log.Printf("cloudless: run %d, step %s: the result was not accepted: %v", task.ID.Run, task.Step, err)
	} else if failure != nil {
		span.SetStatus(codes.Error, failure.Code)
	}
}

// renew returns when ctx ends, or when the attempt is no longer wanted.
func (w Worker) renew(ctx context.Context, id ID) {
	for sleep(ctx, w.Lease/3) {
		var refusal *APIError
		err := w.Service.Renew(ctx, id, w.Lease)
		if errors.As(err, &refusal) && (refusal.Reason == "TaskNotFound" || refusal.Reason == "AttemptEnded") {
			return
		}
		if err != nil && ctx.Err() == nil {
			w.Log.Printf("cloudless: run %d: cannot renew a lease: %v", id.Run, err)
		}
	}
}

func (w Worker) handle(ctx context.Context, task Task) (output json.RawMessage, failure *Failure) {
	defer func() {
		if cause := recover(); cause != nil {
			w.Log.Printf("cloudless: run %d, step %s: panic: %v\n%s", task.ID.Run, task.Step, cause, debug.Stack())
			failure = &Failure{Code: "Panic", Message: fmt.Sprint(cause)}
		}
	}()
	value, err := w.Handler(ctx, task)
	if err == nil {
		if output, err = json.Marshal(value); err != nil {
			return nil, &Failure{Code: "InvalidOutput", Message: err.Error(), Permanent: true}
		}
		return output, nil
	}
	found, given := Failure{Message: err.Error()}, &Failure{}
	if errors.As(err, &given) {
		found = *given
	}
	found.Code = orDefault(found.Code, "WorkerError")
	if runes := []rune(found.Message); len(runes) > maxMessageRunes {
		found.Message = string(runes[:maxMessageRunes])
	}
	return nil, &found
}

// report returns the failure that it has reported, if any. A result that is refused as invalid becomes a failure,
// or the task would be offered again and again.
func (w Worker) report(ctx context.Context, id ID, output json.RawMessage, failure *Failure) (*Failure, error) {
	var err error
	if failure == nil {
		err = w.Service.Complete(ctx, id, output)
	} else {
		err = w.Service.Fail(ctx, id, *failure)
	}
	var refusal *APIError
	if !errors.As(err, &refusal) || refusal.Reason == "AttemptEnded" ||
		(refusal.Status != http.StatusBadRequest && refusal.Status != http.StatusRequestEntityTooLarge) {
		return failure, err
	}
	failure = &Failure{Code: refusal.Reason, Message: refusal.Message, Permanent: true}
	return failure, w.Service.Fail(ctx, id, *failure)
}

// giveBack ends the lease, so that another worker gets the task at once and no retry is used.
func (w Worker) giveBack(id ID) {
	ctx, cancel := context.WithTimeout(context.Background(), giveBackTimeout)
	defer cancel()
	_ = w.Service.Renew(ctx, id, time.Millisecond) // else the lease ends in its time
}
