package worker_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/embedded"

	"cloudless.dev/sdk/worker"
	"cloudless.dev/sdk/workertest"
)

var task = worker.Task{Type: "t"}

// start runs the worker, and returns a function that stops it and waits for it.
func start(t *testing.T, w worker.Worker) func() {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	w.Type = "t"
	go func() { done <- w.Run(ctx) }()
	return func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}

func TestOutcomes(t *testing.T) {
	returning := func(output any, err error) worker.Handler {
		return func(context.Context, worker.Task) (any, error) { return output, err }
	}
	decoding := func(_ context.Context, task worker.Task) (any, error) { return nil, task.Decode(new(string)) }
	for want, handler := range map[string]worker.Handler{
		"[1]":                      returning([]int{1}, nil),
		"WorkerError false false":  returning(nil, errors.New("broken")),
		"Declined true false":      returning(nil, fmt.Errorf("wrapped: %w", worker.BusinessError("Declined", ""))),
		"InvalidOutput false true": returning(make(chan int), nil),
		"InvalidInput false true":  decoding,
		"Panic false false":        func(context.Context, worker.Task) (any, error) { panic("bug") },
	} {
		result := workertest.Do(handler, 5)
		got := string(result.Output)
		if f := result.Failure; f != nil {
			got = fmt.Sprint(f.Code, " ", f.Business, " ", f.Permanent)
		}
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestItRunsAsManyTasksAtOnceAsItMay(t *testing.T) {
	fake, started, release := workertest.New(), make(chan struct{}, 4), make(chan struct{})
	var jobs []*workertest.Job
	for i := range 4 {
		jobs = append(jobs, fake.Add(task, i))
	}
	defer start(t, worker.Worker{Service: fake, Concurrency: 3, Handler: func(context.Context, worker.Task) (any, error) {
		started <- struct{}{}
		<-release
		return nil, nil
	}})()
	for range 3 {
		<-started
	}
	if left, _ := fake.Poll(context.Background(), worker.Poll{Type: "t", Limit: 4}); len(left) != 1 {
		t.Errorf("%d tasks were not leased, want 1", len(left))
	}
	close(release)
	for _, job := range jobs[:3] {
		job.Result()
	}
}

func TestARefusedRenewalEndsTheHandlersContext(t *testing.T) {
	fake, ended := workertest.New(), make(chan struct{})
	job := fake.Add(task, nil)
	defer start(t, worker.Worker{Service: fake, Lease: 6 * time.Millisecond, Handler: func(ctx context.Context, _ worker.Task) (any, error) {
		<-ctx.Done()
		close(ended)
		return nil, ctx.Err()
	}})()
	for len(job.Renewals()) < 2 {
		time.Sleep(time.Millisecond)
	}
	job.Cancel()
	<-ended
}

func TestAStoppedWorkerFinishesItsTask(t *testing.T) {
	fake := workertest.New()
	job := fake.Add(task, nil)
	ctx, stop := context.WithCancel(context.Background())
	err := worker.Worker{Service: fake, Type: "t", Grace: time.Hour, Handler: func(ctx context.Context, _ worker.Task) (any, error) {
		stop()
		time.Sleep(10 * time.Millisecond)
		return "done", ctx.Err()
	}}.Run(ctx)
	if got := string(job.Result().Output); err != nil || got != `"done"` {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestAfterTheGraceATaskIsGivenBackAndNotFailed(t *testing.T) {
	fake, started := workertest.New(), make(chan struct{})
	job := fake.Add(task, nil)
	stop := start(t, worker.Worker{Service: fake, Lease: time.Hour, Grace: time.Millisecond, Handler: func(ctx context.Context, _ worker.Task) (any, error) {
		close(started)
		<-ctx.Done()
		return nil, ctx.Err()
	}})
	<-started
	stop()
	select {
	case <-job.Done():
		t.Errorf("it reported %+v", job.Result())
	default:
	}
	if got := fmt.Sprint(job.Renewals()); got != "[1ms]" {
		t.Errorf("renewals: %s", got)
	}
}

// provider has one tracer.
type provider struct {
	embedded.TracerProvider
	only trace.Tracer
}

func (p provider) Tracer(string, ...trace.TracerOption) trace.Tracer { return p.only }

// recorder is a tracer and its one span.
type recorder struct {
	embedded.Tracer
	trace.Span
	name, status string
	ended        int32
}

func (r *recorder) SetStatus(_ codes.Code, text string) { r.status = text }
func (r *recorder) End(...trace.SpanEndOption)          { atomic.AddInt32(&r.ended, 1) }
func (r *recorder) Start(ctx context.Context, name string, _ ...trace.SpanStartOption) (context.Context, trace.Span) {
	r.name, r.Span = name, trace.SpanFromContext(ctx)
	return trace.ContextWithSpan(ctx, r), r
}

func TestATaskHasASpanInTheTraceOfItsRun(t *testing.T) {
	fake, spans, id := workertest.New(), &recorder{}, strings.Repeat("ab", 16)
	job := fake.Add(worker.Task{Type: "t", Traceparent: "00-" + id + "-0123456789abcdef-01"}, nil)
	stop := start(t, worker.Worker{Service: fake, TracerProvider: provider{only: spans}, Handler: func(ctx context.Context, _ worker.Task) (any, error) {
		return nil, worker.BusinessError("Declined", trace.SpanContextFromContext(ctx).TraceID().String())
	}})
	seen := job.Result().Failure.Message
	stop()
	if seen != id || spans.name != "task t" || spans.status != "Declined" || spans.ended != 1 {
		t.Errorf("trace %s, span %+v", seen, spans)
	}
}
