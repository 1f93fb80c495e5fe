package e2e_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
)

// networks: clients in the containers' network and on the host reach one nsqd, each at its own address.
func (c *composition) networks(t *testing.T) {
	t.Run("every message", c.networkConsumers)
	t.Run("nsqadmin", c.networkAdmin)
}

const topicOfNetworks = "abroad"

// networkConsumers: consumers in the containers' network and on the host get every message, also when an
// nsqd returns under another container address. So does one behind a proxy that hides its address.
func (c *composition) networkConsumers(t *testing.T) {
	const topic = topicOfNetworks
	for _, path := range []string{"/topic/create?topic=" + topic, "/channel/create?channel=inside&topic=" + topic, "/channel/create?channel=host&topic=" + topic, "/channel/create?channel=proxy&topic=" + topic} {
		mustPost(t, "http://"+c.nsqd+path)
	}
	peer := c.container("lookupd-a")
	network := c.network(peer)
	// What comes from the host has the gateway's address. So clients there need no name of a network.
	gateway := strings.TrimSpace(c.exec("docker", "network", "inspect", "--format", "{{(index .IPAM.Config 0).Gateway}}", network))
	_, httpPort, _ := net.SplitHostPort(c.nsqd)
	c.exec("docker", "exec", peer, "lookupctl", "nsqd", "address", "nsqd-1:4150", gateway, c.nsqdTCP, "--http-port", httpPort)

	target, err := url.Parse("http://" + c.peers[1])
	if err != nil {
		t.Fatal(err)
	}
	proxy := httptest.NewServer(httputil.NewSingleHostReverseProxy(target))
	t.Cleanup(proxy.Close)
	onHost := consume(t, topic, "host", c.peers[0])
	behindProxy := consume(t, topic, "proxy", proxy.URL+"/?network=host")
	tail := c.project + "-tail"
	c.exec("docker", "run", "-d", "--name", tail, "--network", network, c.project+":nsq", "/nsq_tail", "-lookupd-http-address=lookupd-b:4161",
		"-topic="+topic, "-channel=inside", "-consumer-opt=lookupd_poll_interval,1s")
	t.Cleanup(func() { c.exec("docker", "rm", "-f", tail) })

	sent := 0
	messages := func() {
		t.Helper()
		for range 20 {
			sent++
			body := fmt.Sprintf("message-%02d", sent)
			eventually(t, func(ctx context.Context) error {
				_, _, err := try(ctx, http.MethodPost, "http://"+c.nsqd+"/pub?topic="+topic, "", body)
				return err
			})
			receive(t, onHost, body)
			receive(t, behindProxy, body)
		}
		eventually(t, func(context.Context) error {
			out, err := c.output("docker", "logs", tail)
			if n := strings.Count(out, "message-"); n != sent {
				return fmt.Errorf("the consumer in the network has %d of %d messages: %w", n, sent, err)
			}
			return nil
		})
	}
	messages()

	before := c.addresses("nsqd-1")[0]
	c.run("--profile", "nsq", "rm", "--stop", "--force", "nsqd-1")
	taken := c.project + "-in-its-place" // Docker gives out the lowest address that is free
	c.exec("docker", "run", "-d", "--name", taken, "--network", network, c.project+":nsq", "/nsqd")
	t.Cleanup(func() { c.exec("docker", "rm", "-f", taken) })
	c.run("--profile", "nsq", "up", "-d", "nsqd-1")
	c.waitHealthy("nsqd-1")
	if now := c.addresses("nsqd-1")[0]; now == before {
		t.Fatalf("nsqd-1 has %s again", now)
	}
	messages()
}

// networkAdmin: nsqadmin on the host shows the depth of a topic and deletes it, on its nsqd as well.
func (c *composition) networkAdmin(t *testing.T) {
	const topic, buried = topicOfNetworks, "buried"
	admin := newWorld(t).nsqadmin(c.peers[0])
	if _, body, err := try(within(t, patience), http.MethodGet, admin+"/api/topics/"+topic, "", ""); err != nil || !strings.Contains(body, `"message_count":20`) || !strings.Contains(body, `"message":""`) {
		t.Errorf("nsqadmin on the host shows %s %v", body, err)
	}
	mustAskAdmin(t, http.MethodDelete, admin+"/api/topics/"+topic, nil)
	if body, err := get(within(t, patience), c.nsqd, "/stats?format=json"); err != nil || strings.Contains(body, topic) {
		t.Errorf("after its deletion, nsqd has %s %v", body, err)
	}

	mustPost(t, "http://"+c.nsqd+"/topic/create?topic="+buried)
	eventually(t, func(ctx context.Context) error {
		body, err := get(ctx, c.peers[0], "/lookup?topic="+buried)
		if err == nil && !strings.Contains(body, "nsqd-1") {
			err = fmt.Errorf("lookup %s", body)
		}
		return err
	})
	// After a tombstone, nsqadmin deletes the topic on the nsqd, at the address that nsqd itself says.
	// It warns that this fails. So the topic would return with the nsqd's next connection.
	if _, body, err := try(within(t, patience), http.MethodDelete, admin+"/api/nodes/"+c.nsqd, "application/json", mustJSON(map[string]string{"topic": buried})); err != nil || !strings.Contains(body, "nsqd-1:4151") {
		t.Errorf("nsqadmin tombstones: %s %v", body, err)
	}
	if body, err := get(within(t, patience), c.peers[2], "/lookup?topic="+buried); err != nil || strings.Contains(body, "nsqd-1") {
		t.Errorf("after a tombstone, lookups answer %s %v", body, err)
	}
	mustPost(t, "http://"+c.nsqd+"/topic/delete?topic="+buried)
	mustPost(t, "http://"+c.peers[0]+"/topic/delete?topic="+buried)
	if body, err := get(within(t, patience), c.peers[2], "/topics"); err != nil || strings.Contains(body, topic) || strings.Contains(body, buried) {
		t.Errorf("after their deletion, there are %s %v", body, err)
	}
}
