package worker

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func serve(t *testing.T, handler http.HandlerFunc) *httptest.Server {
	server := httptest.NewTLSServer(handler)
	t.Cleanup(server.Close)
	return server
}

func configFor(t *testing.T, servers ...*httptest.Server) Config {
	config := Config{CAFile: filepath.Join(t.TempDir(), "ca"), TokenFile: filepath.Join(t.TempDir(), "token")}
	write(t, config.CAFile, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: servers[0].Certificate().Raw})))
	write(t, config.TokenFile, "first\n")
	for _, server := range servers {
		config.Coordinators = append(config.Coordinators, server.Listener.Addr().String())
	}
	return config
}

func write(t *testing.T, path, text string) {
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func clientOf(t *testing.T, config Config) *Client {
	client, err := NewClient(config)
	if err != nil {
		t.Fatal(err)
	}
	client.transport.TLSClientConfig.ServerName = "example.com" // the name in httptest's certificate
	t.Cleanup(client.Close)
	return client
}

func TestItFailsOverRetriesAndStaysWithTheCoordinatorThatAnswered(t *testing.T) {
	var refusals, calls int32
	token := make(chan string, 8)
	down := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		atomic.AddInt32(&refusals, 1)
		w.WriteHeader(503)
	})
	busy := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if atomic.AddInt32(&calls, 1) == 1 {
			w.WriteHeader(429)
			return
		}
		token <- r.Header.Get("Authorization")
		fmt.Fprint(w, "{}")
	})
	config := configFor(t, down, busy)
	client := clientOf(t, config)
	for _, want := range []string{"first", "renewed"} {
		write(t, config.TokenFile, want+"\n")
		if err := client.Renew(context.Background(), ID{}, time.Second); err != nil {
			t.Fatal(err)
		}
		if got := <-token; got != "Bearer "+want {
			t.Errorf("got %q", got)
		}
	}
	if got := atomic.LoadInt32(&refusals); got != 2 {
		t.Errorf("the first coordinator was asked %d times, want 2", got)
	}
}

func TestARefusedOutputFailsTheTaskAndARefusedPollEndsTheWorker(t *testing.T) {
	var polls atomic.Int32
	failed := make(chan string, 1)
	server := serve(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/v1/tasks:complete":
			http.Error(w, `{"error": {"reason": "ValueTooLarge", "message": "too large"}}`, 400)
		case r.URL.Path == "/v1/tasks:fail":
			body, _ := io.ReadAll(r.Body)
			failed <- string(body)
			fmt.Fprint(w, "{}")
		case polls.Add(1) == 1:
			fmt.Fprint(w, `{"tasks": [{"id": {"runId": "9007199254740993"}}]}`)
		default:
			http.Error(w, `{"error": {"reason": "RoleRequired"}}`, 403)
		}
	})
	handler := func(context.Context, Task) (any, error) { return 1, nil }
	err := Worker{Service: clientOf(t, configFor(t, server)), Type: "t", Handler: handler, Grace: time.Hour}.Run(context.Background())
	var refusal *APIError
	if !errors.As(err, &refusal) || refusal.Reason != "RoleRequired" || refusal.Status != 403 {
		t.Errorf("got %v", err)
	}
	var sent struct {
		ID      ID
		Code    string
		Retries *int
	}
	if err := json.Unmarshal([]byte(<-failed), &sent); err != nil || sent.ID.Run != 1<<53+1 || sent.Code != "ValueTooLarge" || sent.Retries == nil {
		t.Errorf("sent %+v, %v", sent, err)
	}
}

func TestAServerThatIsNoCoordinatorGetsNoToken(t *testing.T) {
	config := configFor(t, serve(t, func(http.ResponseWriter, *http.Request) { t.Error("it was called") }))
	config.TrustDomain = "fabric.test"
	client, err := NewClient(config)
	if err != nil {
		t.Fatal(err)
	}
	if _, err = client.Poll(context.Background(), Poll{}); err == nil || !strings.Contains(err.Error(), "check CAFile") {
		t.Errorf("got %v", err)
	}
}

func TestABadConfigurationIsRefused(t *testing.T) {
	good := configFor(t, serve(t, nil))
	for want, change := range map[string]func(*Config){
		"CLOUDLESS_HTTP":     func(c *Config) { c.Coordinators = nil },
		"HOST:PORT":          func(c *Config) { c.Coordinators = []string{"https://localhost"} },
		"either a token":     func(c *Config) { c.TokenFile = "" },
		"characters":         func(c *Config) { c.Token = "a\nb" },
		"has no certificate": func(c *Config) { c.CAFile = c.TokenFile },
		"cannot load":        func(c *Config) { c.TokenFile, c.CertFile = "", c.CAFile },
	} {
		config := good
		change(&config)
		if _, err := NewClient(config); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
