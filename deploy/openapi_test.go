package deploy_test

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	v1 "github.com/lookupd/lookupd/internal/v1"
)

var update = flag.Bool("update", false, "rewrite the generated sections in docs/")

const openAPIPath = "../docs/openapi.yaml"

// loadRoutes validates the OpenAPI document, including its examples, and returns its routes in document order.
func loadRoutes(t *testing.T) (routes []*routers.Route) {
	t.Helper()
	loader := openapi3.NewLoader()
	loader.IsExternalRefsAllowed = true // The schemas are separate files.
	spec, err := loader.LoadFromFile(openAPIPath)
	if err != nil {
		t.Fatal(err)
	}
	if err := spec.Validate(t.Context()); err != nil {
		t.Fatalf("docs/openapi.yaml must be corrected by hand: %s", withoutSchema(err))
	}
	for path, item := range spec.Paths.Map() {
		for method, operation := range item.Operations() {
			routes = append(routes,
				&routers.Route{Spec: spec, Path: path, PathItem: item, Method: method, Operation: operation})
		}
	}
	text := read(t, openAPIPath)
	position := func(r *routers.Route) int { return strings.Index(text, "operationId: "+r.Operation.OperationID+"\n") }
	slices.SortFunc(routes, func(a, b *routers.Route) int { return cmp.Compare(position(a), position(b)) })
	return routes
}

// withoutSchema returns a validation error without the dump of the schema, which has hundreds of lines.
func withoutSchema(err error) string {
	message, _, _ := strings.Cut(err.Error(), "\nSchema:")
	return message
}

// exampleRequest builds a route's request from the examples of its parameters and its body.
func exampleRequest(t *testing.T, r *routers.Route) (target, body string) {
	t.Helper()
	target, separator := r.Path, "?"
	for _, ref := range r.Operation.Parameters {
		p := ref.Value
		switch value := fmt.Sprint(p.Example); {
		case p.Example == nil:
		case p.In == openapi3.ParameterInPath:
			target = strings.Replace(target, "{"+p.Name+"}", value, 1)
		default:
			target, separator = target+separator+p.Name+"="+value, "&"
		}
	}
	if ref := r.Operation.RequestBody; ref != nil {
		body = compactJSON(t, ref.Value.Content.Get("application/json").Example)
	}
	return target, body
}

func compactJSON(t *testing.T, value any) string {
	t.Helper()
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(value); err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(text.String())
}

// apiClient sends the example requests to one peer.
type apiClient struct {
	peer *supervisor.Peer
	nsqd string // nsqd is the ID of the registered nsqd, which the examples call nsqd1:4150.
}

const adminToken = "an-admin-token-for-this-test"

// call sends a request, validates the response against the document, and returns its status.
func (c apiClient) call(t *testing.T, route *routers.Route, target, body string) int {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	address := c.peer.URL(strings.ReplaceAll(target, "nsqd1:4150", c.nsqd))
	request, err := http.NewRequestWithContext(ctx, route.Method, address, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Authorization", "Bearer "+adminToken)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()
	var data []byte
	isStream := response.Header.Get("Content-Type") == "text/event-stream"
	if isStream {
		validateFirstChange(t, route, response.Body)
	} else if data, err = io.ReadAll(response.Body); err != nil {
		t.Fatal(err)
	}
	err = openapi3filter.ValidateResponse(ctx, &openapi3filter.ResponseValidationInput{
		RequestValidationInput: &openapi3filter.RequestValidationInput{Request: request, Route: route},
		Status:                 response.StatusCode, Header: response.Header, Body: io.NopCloser(bytes.NewReader(data)),
		Options: &openapi3filter.Options{IncludeResponseStatus: true, ExcludeResponseBody: isStream},
	})
	if err != nil {
		t.Errorf("%s %s: %v", route.Method, target, withoutSchema(err))
	}
	return response.StatusCode
}

// validateFirstChange validates the messages of an event stream, up to the first one that is not a heartbeat.
func validateFirstChange(t *testing.T, route *routers.Route, stream io.Reader) {
	t.Helper()
	schema, field := "Event", "changes"
	if route.Path == "/v1/watch" {
		schema, field = "WatchList", "nsqds"
	}
	lines := bufio.NewScanner(stream)
	for lines.Scan() {
		data, isData := strings.CutPrefix(lines.Text(), "data: ")
		if !isData {
			continue
		}
		var message map[string]any
		if err := json.Unmarshal([]byte(data), &message); err != nil {
			t.Fatal(err)
		}
		if err := route.Spec.Components.Schemas[schema].Value.VisitJSON(message); err != nil {
			t.Fatalf("%s: %v", data, err)
		}
		if changes, _ := message[field].([]any); len(changes) > 0 {
			return
		}
	}
	t.Errorf("the event stream ended without a change: %v", lines.Err())
}

// registerNSQD registers the channel orders/mail over the V1 protocol and returns the nsqd's ID.
func registerNSQD(t *testing.T, peer *supervisor.Peer) string {
	t.Helper()
	server := httptest.NewServer(http.NotFoundHandler()) // The leader polls the HTTP port of a draining nsqd.
	t.Cleanup(server.Close)
	address := server.Listener.Addr().(*net.TCPAddr)
	conn, err := v1.Dial(t.Context(), peer.TCPAddress(), patience)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	if err := conn.Identify(address.IP.String(), "nsqd1", "1.3.0", address.Port, address.Port); err != nil {
		t.Fatal(err)
	}
	if response, err := conn.Call("REGISTER orders mail\n"); response != "OK" {
		t.Fatalf("REGISTER: %q, %v", response, err)
	}
	return address.String()
}

// TestResponsesMatchOpenAPI sends each route's example request to a real cluster and validates the response.
// It repeats that with invalid parameters and without a quorum, to cover the error responses.
func TestResponsesMatchOpenAPI(t *testing.T) {
	t.Parallel()
	routes := loadRoutes(t)
	tokenFile := filepath.Join(t.TempDir(), "admin.token")
	if err := os.WriteFile(tokenFile, []byte(adminToken), 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	cluster := startCluster(ctx, t, "-admin-token-file", tokenFile)
	testutil.Eventually(t, func() error { // Changes to the membership need a healthy autopilot.
		var state struct {
			Tolerance int `json:"failure_tolerance"`
		}
		if err := cluster.Peers[0].GetJSON(ctx, "/v1/autopilot", &state); err != nil || state.Tolerance == 1 {
			return err
		}
		return fmt.Errorf("the cluster tolerates %d failures", state.Tolerance)
	})
	client := apiClient{peer: cluster.Peers[0], nsqd: registerNSQD(t, cluster.Peers[0])}

	for _, route := range routes {
		target, body := exampleRequest(t, route)
		if want, _ := successOf(route); fmt.Sprint(client.call(t, route, target, body)) != want {
			t.Errorf("%s %s did not return %s", route.Method, target, want)
		}
		path, _, _ := strings.Cut(target, "?")
		client.call(t, route, path+"?consistency=invalid&timeout=invalid", "")
	}

	for _, peer := range cluster.Peers[1:] {
		if err := peer.Kill(); err != nil {
			t.Fatal(err)
		}
	}
	for _, route := range routes {
		target, body := exampleRequest(t, route)
		if route.Method == http.MethodGet {
			status := client.call(t, route, target, body)
			if route.Path == "/lookup" && status != http.StatusServiceUnavailable {
				t.Errorf("%s returned %d without a quorum", target, status)
			}
		}
	}
}

// successOf returns the status and the description of a route's successful response.
func successOf(r *routers.Route) (string, *openapi3.Response) {
	status := "200"
	if r.Operation.Responses.Value(status) == nil {
		status = "204"
	}
	return status, r.Operation.Responses.Value(status).Value
}
