package e2e_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
)

// errNoQuorum stands for NO_QUORUM over HTTP, E_UNAVAILABLE over V1 and exit code 4 of
// lookupctl: no majority responded within the request's deadline, which is under a second.
// Clients are told to retry it, and it is the only error that the helpers here retry.
var errNoQuorum = errors.New("no quorum")

const exitNoQuorum = 4

// retryNoQuorum repeats op while it returns errNoQuorum, and returns its last result.
func retryNoQuorum(ctx context.Context, op func() error) (err error) {
	timedOut := supervisor.Poll(ctx, func(context.Context) error {
		if err = op(); errors.Is(err, errNoQuorum) {
			return err
		}
		return nil
	})
	if timedOut != nil {
		return timedOut
	}
	return err
}

// isForOperators reports whether a request is one that consumers, nsqd and nsqadmin never make. Without a token, a peer
// may refuse it or respond from its cache.
func isForOperators(method, path string) bool {
	if method != http.MethodGet {
		return strings.HasPrefix(path, "/v1/")
	}
	reads := []string{api.PathStatus, api.PathCheck, api.PathProducers, api.PathClients, api.PathLogs}
	return slices.Contains(reads, path)
}

// clientFor returns a client that adds the peer's local token only to the requests of an operator.
func clientFor(request *http.Request) *http.Client {
	if isForOperators(request.Method, request.URL.Path) {
		return testutil.Operator
	}
	return http.DefaultClient
}

// send sends one request on a new connection.
func send(ctx context.Context, method, url, contentType, body string) (httpAnswer, error) {
	request, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return httpAnswer{}, err
	}
	request.Close = true
	if contentType != "" {
		request.Header.Set("Content-Type", contentType)
	}
	response, err := clientFor(request).Do(request)
	if err != nil {
		return httpAnswer{}, err
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	return httpAnswer{status: response.StatusCode, header: response.Header, body: string(content)}, err
}

// try is send for callers that need no headers.
func try(ctx context.Context, method, url, contentType, body string) (int, string, error) {
	response, err := send(ctx, method, url, contentType, body)
	return response.status, response.body, err
}

// withQuorum sends a request and returns the body of its 200 response. It retries NO_QUORUM,
// so it suits tests of what a peer responds. Tests of whether it responds use try.
func withQuorum(ctx context.Context, method, url, body string) (string, error) {
	var response httpAnswer
	err := retryNoQuorum(ctx, func() (err error) {
		switch response, err = send(ctx, method, url, "", body); {
		case err != nil || response.status == http.StatusOK:
			return err
		case response.header.Get("X-Lookupd-Error") == "NO_QUORUM", strings.Contains(response.body, `"NO_QUORUM"`):
			return fmt.Errorf("%w: %s %s", errNoQuorum, method, url)
		}
		return fmt.Errorf("%s %s: %d %.300s", method, url, response.status, response.body)
	})
	return response.body, err
}

// getJSON decodes a peer's response to GET path. It retries NO_QUORUM.
func getJSON(ctx context.Context, p *supervisor.Peer, path string, into any) error {
	body, err := withQuorum(ctx, http.MethodGet, p.URL(path), "")
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(body), into)
}

// mustRequest fails the test unless the response is 200. It retries NO_QUORUM.
func mustRequest(t testing.TB, method, url, body string) string {
	t.Helper()
	response, err := withQuorum(within(t, patience), method, url, body)
	if err != nil {
		t.Fatal(err)
	}
	return response
}

func mustGet(t testing.TB, url string) string {
	t.Helper()
	return mustRequest(t, http.MethodGet, url, "")
}

func mustPost(t testing.TB, url string) {
	t.Helper()
	mustRequest(t, http.MethodPost, url, "")
}
