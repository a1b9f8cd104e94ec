// Package workertest runs handlers without a fabric.
package workertest

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
	"time"

	"cloudless.dev/sdk/worker"
)

// Result is what a worker reported about a task: an output, or else a failure.
type Result struct {
	Output  json.RawMessage
	Failure *worker.Failure
}

// Do runs a handler once in a real Worker, so that errors and panics end as they would on a fabric.
func Do(handler worker.Handler, input any) Result {
	fake := New()
	job := fake.Add(worker.Task{Type: "test"}, input)
	ctx, stop := context.WithCancel(context.Background())
	go func() { <-job.Done(); stop() }()
	_ = worker.Worker{Service: fake, Type: "test", Handler: handler}.Run(ctx) // the fake refuses no poll
	return job.Result()
}

// Fake is a worker.Service in memory. It offers each task once: it neither retries nor lets leases end.
type Fake struct {
	mutex sync.Mutex
	jobs  []*Job
	added chan struct{} // closed and replaced with each task
}

// Job is a task of a Fake.
type Job struct {
	fake          *Fake
	task          worker.Task
	leased, ended bool
	leases        []time.Duration
	result        Result
	done          chan struct{}
}

// New returns a Fake without tasks.
func New() *Fake { return &Fake{added: make(chan struct{})} }

// Add offers a task with this input, and gives it an ID. It panics if encoding/json cannot encode the input.
func (f *Fake) Add(task worker.Task, input any) *Job {
	data, err := json.Marshal(input)
	if err != nil {
		panic(err)
	}
	f.mutex.Lock()
	defer f.mutex.Unlock()
	number := int64(len(f.jobs) + 1)
	task.ID, task.Input = worker.ID{Run: number, Token: 1, Attempt: 1, Key: fmt.Sprint("fake/", number)}, data
	job := &Job{fake: f, task: task, done: make(chan struct{})}
	f.jobs = append(f.jobs, job)
	close(f.added)
	f.added = make(chan struct{})
	return job
}

// Done is closed when the task has a result, or was cancelled.
func (j *Job) Done() <-chan struct{} { return j.done }

// Result waits for Done. A cancelled task has the zero Result.
func (j *Job) Result() Result {
	<-j.done
	return j.result
}

// Cancel ends the task, as cancelling its run does. The worker learns of it when it renews the lease.
func (j *Job) Cancel() { _ = j.fake.end(j.task.ID, Result{}) }

// Renewals returns the duration of each renewal so far.
func (j *Job) Renewals() []time.Duration {
	j.fake.mutex.Lock()
	defer j.fake.mutex.Unlock()
	return append([]time.Duration(nil), j.leases...)
}

// Poll implements worker.Service.
func (f *Fake) Poll(ctx context.Context, poll worker.Poll) ([]worker.Task, error) {
	timer := time.NewTimer(poll.Wait)
	defer timer.Stop()
	for {
		var tasks []worker.Task
		f.mutex.Lock()
		for _, job := range f.jobs {
			if job.task.Type == poll.Type && !job.leased && !job.ended && (len(tasks) < poll.Limit || tasks == nil) {
				job.leased, tasks = true, append(tasks, job.task)
			}
		}
		added := f.added
		f.mutex.Unlock()
		if tasks != nil {
			return tasks, nil
		}
		select {
		case <-added:
		case <-timer.C:
			return nil, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// Renew implements worker.Service.
func (f *Fake) Renew(_ context.Context, id worker.ID, lease time.Duration) error {
	return f.change(id, func(job *Job) { job.leases = append(job.leases, lease) })
}

// Complete implements worker.Service.
func (f *Fake) Complete(_ context.Context, id worker.ID, output json.RawMessage) error {
	return f.end(id, Result{Output: output})
}

// Fail implements worker.Service.
func (f *Fake) Fail(_ context.Context, id worker.ID, failure worker.Failure) error {
	return f.end(id, Result{Failure: &failure})
}

func (f *Fake) end(id worker.ID, result Result) error {
	return f.change(id, func(job *Job) {
		job.ended, job.result = true, result
		close(job.done)
	})
}

func (f *Fake) change(id worker.ID, apply func(*Job)) error {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	if id.Run < 1 || id.Run > int64(len(f.jobs)) || f.jobs[id.Run-1].ended {
		return &worker.APIError{Status: http.StatusNotFound, Reason: "TaskNotFound", Message: "the task has ended"}
	}
	apply(f.jobs[id.Run-1])
	return nil
}
