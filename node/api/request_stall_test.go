package api

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/internal/apiclient"
)

// importServer returns a function that posts a body to a handler which reads it as an import does.
func importServer(t *testing.T) func(ctx context.Context, body io.Reader) error {
	memory := newBodyMemory(0)
	handler := watchBodies(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		err := memory.alone(r.Context(), w, r, "an import", func() error {
			_, err := io.Copy(io.Discard, r.Body)
			return err
		})
		if e, ok := err.(*Error); ok {
			writeProblem(w, r, e)
		}
	}))
	server := httptest.NewTestServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		handler.ServeHTTP(w, r.WithContext(r.Context())) // a copy, as in Server.guard
	}))
	conn := &apiclient.Conn{HTTP: server.Client()}
	return func(ctx context.Context, body io.Reader) error {
		req, _ := http.NewRequestWithContext(ctx, http.MethodPost, "http://localhost/", body)
		resp, err := conn.Send(req)
		if err != nil {
			return clientError(err)
		}
		return resp.Body.Close()
	}
}

// slowImport starts an import that sends a byte after each pause, and then stalls.
func slowImport(t *testing.T, post func(context.Context, io.Reader) error, pauses int) <-chan error {
	in, out := io.Pipe()
	t.Cleanup(func() { out.Close() })
	result := make(chan error, 1)
	go func() { result <- post(t.Context(), in) }()
	go func() {
		for range pauses {
			time.Sleep(stallTimeout - time.Second)
			_ = json.NewEncoder(out).Encode(0) // fails once the test has ended
		}
	}()
	time.Sleep(time.Second)
	return result
}

func TestStalledImportEndsAndLetsTheNextRequestIn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		post, began := importServer(t), time.Now()
		stalled := slowImport(t, post, 0)
		require.NoError(t, post(t.Context(), strings.NewReader("next")))
		require.WithinDuration(t, began.Add(stallTimeout), time.Now(), time.Second)
		require.ErrorContains(t, <-stalled, "sent nothing for 30s")
	})
}

func TestWaitingClientLearnsWhatItWaitsFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		post := importServer(t)
		slow := slowImport(t, post, 10)
		impatient, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		err := post(impatient, strings.NewReader("next"))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorContains(t, err, "waiting for an import that began at 2000-01-01T00:00:00Z")

		require.ErrorContains(t, post(t.Context(), strings.NewReader("next")), "has waited 3m0s for an import")
		require.Empty(t, slow, "an import that keeps sending continues")
		require.Error(t, <-slow)
	})
}
