package kubernetes_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// service is the HTTP address of the Service for consumers.
const service = "lookupd:4161"

// channels are the channels of every topic that the tests publish to.
var channels = []string{"a", "b"}

// peerAddresses returns the addresses that docs/kubernetes.md recommends for a cluster of three.
func peerAddresses(port int) (addresses []string) {
	for i := range 3 {
		addresses = append(addresses, fmt.Sprintf("lookupd-%d.lookupd-peers:%d", i, port))
	}
	return addresses
}

// newClient returns a client that opens a connection for each request.
func newClient(timeout time.Duration) *http.Client {
	return &http.Client{Timeout: timeout, Transport: &http.Transport{DisableKeepAlives: true}}
}

var (
	lookupdClient = newClient(5 * time.Second)
	// nsqd responds to the first message of a topic only after it has asked all peers for the channels.
	nsqdClient = newClient(time.Minute)
)

// statusError is an HTTP status other than 200.
type statusError int

func (e statusError) Error() string { return fmt.Sprint("status ", int(e)) }

func readResponse(resp *http.Response, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %w: %s", resp.Request.URL, statusError(resp.StatusCode), body)
	}
	return body, err
}

func get(client *http.Client, target string, into any) error {
	body, err := readResponse(client.Get("http://" + target))
	if err != nil {
		return err
	}
	return json.Unmarshal(body, into)
}

func post(client *http.Client, target, body string) error {
	_, err := readResponse(client.Post("http://"+target, "text/plain", strings.NewReader(body)))
	return err
}

// createChannels creates a topic's channels in lookupd.
func createChannels(topic string) (err error) {
	for _, channel := range channels {
		err = errors.Join(err, post(lookupdClient, service+"/channel/create?topic="+topic+"&channel="+channel, ""))
	}
	return err
}

// lookUp fails unless the lookupd at this address lists all of these nsqds for the topic.
func lookUp(client *http.Client, address, topic string, nsqds ...nsqd) error {
	type producer struct {
		Address nsqd `json:"broadcast_address"`
	}
	var response struct{ Producers []producer }
	if err := get(client, address+"/lookup?topic="+topic, &response); err != nil {
		return err
	}
	for _, n := range nsqds {
		if !slices.Contains(response.Producers, producer{n}) {
			return fmt.Errorf("%s does not list %s for topic %s", address, n, topic)
		}
	}
	return nil
}

// nsqd is the IP address of an nsqd's pod.
type nsqd string

// startNSQD starts a pod that registers with these lookupds.
func (o operator) startNSQD(t *testing.T, name string, lookupds ...string) nsqd {
	t.Helper()
	template, err := os.ReadFile("testdata/nsqd.yaml")
	if err != nil {
		t.Fatal(err)
	}
	const flag = "-lookupd-tcp-address="
	manifest := strings.NewReplacer("$NAME", name, "$LOOKUPDS", flag+strings.Join(lookupds, ", "+flag)).
		Replace(string(template))
	o.run(t, "kubectl -n nsq create -f - <<'END'\n"+manifest+"END\n"+
		"kubectl -n nsq wait --timeout=2m --for=condition=Ready pod/"+name)
	var p pod
	if err := cluster.Get("/api/v1/namespaces/nsq/pods/"+name, &p); err != nil {
		t.Fatal(err)
	}
	return nsqd(p.Status.PodIP)
}

// socketTable returns the file in which the kernel lists the TCP sockets of the nsqd's pod. nsqd itself does not report
// its connections to lookupd.
func (n nsqd) socketTable(t *testing.T) string {
	t.Helper()
	paths, _ := filepath.Glob("/proc/[0-9]*/cmdline") // The pattern is valid.
	for _, path := range paths {
		command, _ := os.ReadFile(path) // Another process may have exited.
		if slices.Contains(strings.Split(string(command), "\x00"), "-broadcast-address="+string(n)) {
			return filepath.Join(filepath.Dir(path), "net/tcp")
		}
	}
	t.Fatalf("no process is the nsqd at %s", n)
	return ""
}

// checkConnected fails unless a socket table has an established connection to port 4160.
func checkConnected(socketTable string) error {
	const port, established = ":1040", "01" // The kernel prints both in hexadecimal.
	table, err := os.ReadFile(socketTable)
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(table)) {
		if fields := strings.Fields(line); strings.HasSuffix(fields[2], port) && fields[3] == established {
			return nil
		}
	}
	return errors.New("the nsqd has no peer")
}

func (n nsqd) publish(topic, message string) error {
	return post(nsqdClient, string(n)+":4151/pub?topic="+topic, message)
}

// checkFirstMessage fails unless each channel has the one message that was published to the topic.
func (n nsqd) checkFirstMessage(topic string) error {
	type channel struct {
		Name     string `json:"channel_name"`
		Messages int    `json:"message_count"`
	}
	var stats struct {
		Topics []struct{ Channels []channel }
	}
	if err := get(nsqdClient, string(n)+":4151/stats?format=json&topic="+topic, &stats); err != nil {
		return err
	}
	for _, name := range channels {
		if len(stats.Topics) != 1 || !slices.Contains(stats.Topics[0].Channels, channel{name, 1}) {
			return fmt.Errorf("channel %s of topic %s lacks its message on %s: %+v", name, topic, n, stats.Topics)
		}
	}
	return nil
}
