package worker

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/propagation"
)

const (
	callTimeout      = 15 * time.Second
	connectTimeout   = 5 * time.Second
	firstBackoff     = 100 * time.Millisecond
	maxBackoff       = 5 * time.Second
	maxRetryAfter    = time.Minute
	maxResponseBytes = 16 << 20
	jsonType         = "application/json"
)

// Client is the Service of a fabric, over its HTTP API. A call goes to the coordinator that answered last. If that
// one is unreachable or overloaded, the others are tried, round after round with a growing delay, until the context
// ends. Coordinators recognise a retry, so each write takes effect once.
type Client struct {
	config    Config
	transport *http.Transport
	current   atomic.Int32 // the index of the coordinator that answered last
}

// NewClient checks the configuration and its files. It connects with the first call.
func NewClient(config Config) (*Client, error) {
	if err := config.check(); err != nil {
		return nil, err
	}
	tlsConfig, err := config.tls()
	if err != nil {
		return nil, err
	}
	config.Log = orDefault(config.Log, log.Default())
	return &Client{config: config, transport: &http.Transport{
		DialContext:         (&net.Dialer{Timeout: connectTimeout}).DialContext,
		TLSClientConfig:     tlsConfig,
		TLSHandshakeTimeout: callTimeout,
		MaxIdleConnsPerHost: 64,
		IdleConnTimeout:     30 * time.Second, // a coordinator closes them after 60 s
	}}, nil
}

// Close closes idle connections.
func (c *Client) Close() { c.transport.CloseIdleConnections() }

type fields map[string]any

// Poll returns no tasks if none came in time.
func (c *Client) Poll(ctx context.Context, poll Poll) ([]Task, error) {
	var answer struct{ Tasks []Task }
	request := fields{"type": poll.Type, "worker": poll.Worker, "limit": poll.Limit}
	request["leaseMs"], request["waitMs"] = poll.Lease.Milliseconds(), poll.Wait.Milliseconds()
	err := c.call(ctx, "poll", request, &answer, poll.Wait)
	return answer.Tasks, err
}

// Renew makes the lease end after this time from now.
func (c *Client) Renew(ctx context.Context, id ID, lease time.Duration) error {
	return c.call(ctx, "renew", fields{"id": id, "leaseMs": lease.Milliseconds()}, &struct{}{}, 0)
}

// Complete reports the output.
func (c *Client) Complete(ctx context.Context, id ID, output json.RawMessage) error {
	var answer struct{ Rejection string }
	err := c.call(ctx, "complete", fields{"id": id, "output": output}, &answer, 0)
	if err == nil && answer.Rejection != "" {
		return &APIError{Status: http.StatusOK, Reason: OutputRejected, Message: answer.Rejection}
	}
	return err
}

// Fail reports a failure or a business error.
func (c *Client) Fail(ctx context.Context, id ID, failure Failure) error {
	request := fields{"id": id, "code": failure.Code, "message": failure.Message, "payload": failure.Payload}
	switch {
	case failure.Business:
		request["business"] = true
	case failure.Permanent:
		request["retries"] = 0
	case failure.RetryAfter > 0:
		request["delayMs"] = failure.RetryAfter.Milliseconds()
	}
	return c.call(ctx, "fail", request, &struct{}{}, 0)
}

// request is one call of the HTTP API.
type request struct {
	method, path, contentType string
	body                      []byte
	wait                      time.Duration // for how long the coordinator may hold the call
	id                        string        // lets the coordinators recognise a retry
	firstSent                 time.Time     // zero in the first attempt
}

func (c *Client) call(ctx context.Context, verb string, message fields, answer any, wait time.Duration) error {
	return c.post(ctx, request{path: "/v1/tasks:" + verb, wait: wait}, message, answer)
}

func (c *Client) post(ctx context.Context, call request, message fields, answer any) (err error) {
	message["namespace"] = c.config.Namespace
	call.method, call.contentType = "POST", jsonType
	if call.body, err = encode(message); err != nil {
		return err
	}
	return c.do(ctx, call, answer)
}

func encode(message fields) ([]byte, error) {
	body, err := json.Marshal(message)
	if err != nil {
		return nil, &APIError{Status: http.StatusBadRequest, Reason: "InvalidJson", Message: err.Error()}
	}
	return body, nil
}

func (c *Client) do(ctx context.Context, call request, answer any) (err error) {
	began := time.Now()
	count := len(c.config.Coordinators)
	for backoff := firstBackoff; ; backoff *= 2 {
		backoff = min(backoff, maxBackoff)
		delay := backoff/2 + rand.N(backoff/2) // spreads the retries of many workers
		first, untrusted := int(c.current.Load()), 0
		for offset := range count {
			index := (first + offset) % count
			var asked time.Duration
			asked, err = c.send(ctx, c.config.Coordinators[index], call, answer)
			call.firstSent = began
			switch {
			case err != nil && ctx.Err() != nil:
				return ctx.Err()
			case !transient(err):
				c.current.Store(int32(index))
				return err
			case errors.As(err, &x509.UnknownAuthorityError{}) || errors.As(err, &x509.HostnameError{}):
				untrusted++
			case asked > delay:
				delay = asked
			}
		}
		if untrusted == count {
			return fmt.Errorf("no coordinator is trusted; check CAFile and TrustDomain: %w", err)
		}
		if backoff == firstBackoff {
			c.config.Log.Printf("cloudless: %s %s is delayed: %v", call.method, call.path, err)
		}
		if !sleep(ctx, delay) {
			return ctx.Err()
		}
	}
}

// send also returns the delay that a refusal asks for.
func (c *Client) send(ctx context.Context, address string, call request, answer any) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout+call.wait)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, call.method, "https://"+address+call.path, bytes.NewReader(call.body))
	if err != nil {
		return 0, err
	}
	token, err := c.config.token()
	if err != nil {
		return 0, err
	}
	if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	if call.contentType != "" {
		request.Header.Set("Content-Type", call.contentType)
	}
	if call.id != "" {
		// Idempotency-Key would also become the key of a new run.
		request.Header.Set("Cloudless-Request-Id", call.id)
		if !call.firstSent.IsZero() {
			request.Header.Set("Cloudless-Request-Age", strconv.FormatInt(time.Since(call.firstSent).Milliseconds()+1, 10))
		}
	}
	propagation.TraceContext{}.Inject(ctx, propagation.HeaderCarrier(request.Header))
	response, err := c.transport.RoundTrip(request)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	data, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
	if err != nil {
		return 0, err
	}
	if response.StatusCode == http.StatusOK || response.StatusCode == http.StatusAccepted {
		return 0, json.Unmarshal(data, answer)
	}
	refusal := struct{ Error APIError }{APIError{Status: response.StatusCode, Message: response.Status}}
	_ = json.Unmarshal(data, &refusal) // a proxy's answer has only its status
	seconds, _ := strconv.ParseUint(response.Header.Get("Retry-After"), 10, 16)
	if asked := time.Duration(seconds) * time.Second; asked < maxRetryAfter {
		return asked, &refusal.Error
	}
	return maxRetryAfter, &refusal.Error
}

func transient(err error) bool {
	if refusal, ok := errors.AsType[*APIError](err); ok {
		return refusal.Status == 429 || refusal.Status == 499 || refusal.Status >= 502
	}
	return err != nil
}

// sleep reports whether the time has passed before the context ended.
func sleep(ctx context.Context, duration time.Duration) bool {
	timer := time.NewTimer(duration)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}
