package nsqdtest

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/lookupd/lookupd/internal/netstack"
	"github.com/lookupd/lookupd/internal/v1"
	"github.com/lookupd/lookupd/registry"
)

// These are nsqd's timings.
const (
	pingInterval   = 15 * time.Second
	commandTimeout = time.Second
	connectTimeout = 2 * time.Second // This and requestTimeout apply to HTTP.
	requestTimeout = 5 * time.Second
)

// SetLookupds replaces the TCP addresses of the lookupds, as a PUT of /config/nsqlookupd_tcp_addresses does.
func (n *NSQD) SetLookupds(addresses ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lookupds = addresses
	n.wakeLocked()
}

func (n *NSQD) notifyLocked(verb, topic, channel string) {
	if p := n.process; p != nil {
		p.commands = append(p.commands, command(verb, topic, channel))
		n.wakeLocked()
	}
}

func (n *NSQD) wakeLocked() {
	if p := n.process; p != nil && len(p.wake) == 0 {
		p.wake <- struct{}{}
	}
}

func command(words ...string) string { return strings.TrimSpace(strings.Join(words, " ")) + "\n" }

// lookupLoop is the only goroutine that talks to the lookupds, so each of them can delay the others. After an error, it
// connects again only when it has the next command to send.
func (n *NSQD) lookupLoop(p *process) {
	conns := map[string]*v1.Conn{} // A lookupd that is not connected has a nil entry.
	pings := time.NewTicker(pingInterval)
	defer pings.Stop()
	var commands []string
	for n.awaitThaw(p) {
		n.mu.Lock()
		addresses := n.lookupds
		commands, p.commands = append(commands, p.commands...), nil
		maps.DeleteFunc(p.httpAddress, func(address, _ string) bool { return !slices.Contains(addresses, address) })
		n.mu.Unlock()

		for address, conn := range conns {
			if !slices.Contains(addresses, address) {
				closeConn(conn)
				delete(conns, address)
			}
		}
		for _, address := range addresses {
			if _, known := conns[address]; !known {
				conns[address] = n.connect(p, address)
			}
		}
		for _, command := range commands {
			for _, address := range addresses {
				if conns[address] == nil {
					conns[address] = n.connect(p, address)
				}
				conns[address] = send(conns[address], command)
			}
		}

		commands = nil
		select {
		case <-pings.C:
			commands = []string{command("PING")}
		case <-p.wake:
		case <-p.ctx.Done():
		}
	}
}

// send sends commands one after the other. It returns the connection, or closes it and returns nil after an error.
func send(conn *v1.Conn, commands ...string) *v1.Conn {
	for _, command := range commands {
		if conn == nil {
			break
		}
		if _, err := conn.Call(command); err != nil {
			closeConn(conn)
			conn = nil
		}
	}
	return conn
}

func closeConn(conn *v1.Conn) {
	if conn != nil {
		_ = conn.Close() // Stop may have closed it already.
	}
}

// connect identifies the nsqd to a lookupd and registers all its names. It returns nil after an error.
func (n *NSQD) connect(p *process, address string) *v1.Conn {
	socket, err := n.Host.Dial(p.ctx, net.Dialer{Timeout: commandTimeout}, "tcp", address)
	if err != nil {
		return nil
	}
	conn := v1.New(socket, commandTimeout)
	var lookupd registry.ProducerInfo
	response, err := conn.Call("  V1" + v1.Identify(fmt.Sprintf(
		`{"broadcast_address":%q,"hostname":%q,"http_port":%d,"tcp_port":%d,"version":%q}`,
		p.info.BroadcastAddress, p.info.Hostname, p.info.HTTPPort, p.info.TCPPort, p.info.Version)))
	if errors.Join(err, json.Unmarshal([]byte(response), &lookupd)) != nil {
		closeConn(conn)
		return nil
	}

	n.mu.Lock()
	p.httpAddress[address] = lookupd.HTTPAddress()
	var commands []string
	for _, topic := range slices.Sorted(maps.Keys(n.topics)) {
		channels := slices.Sorted(maps.Keys(n.topics[topic].channels))
		if len(channels) == 0 {
			channels = []string{""}
		}
		for _, channel := range channels {
			commands = append(commands, command("REGISTER", topic, channel))
		}
	}
	n.mu.Unlock()
	return send(conn, commands...)
}

// fetchChannels returns the durable channels of a topic that any of the lookupds lists. It ignores those that fail.
func (n *NSQD) fetchChannels(httpAddresses []string, topic string) (channels []string) {
	client := http.Client{Timeout: requestTimeout, Transport: &http.Transport{
		DialContext: netstack.DialFunc(n.Host, net.Dialer{Timeout: connectTimeout}), DisableKeepAlives: true,
	}}
	for _, address := range httpAddresses {
		response, err := client.Get("http://" + address + "/channels?topic=" + url.QueryEscape(topic))
		if err != nil {
			continue
		}
		var listed struct{ Channels []string }
		if errors.Join(json.NewDecoder(response.Body).Decode(&listed), response.Body.Close()) == nil {
			channels = append(channels, slices.DeleteFunc(listed.Channels, registry.IsEphemeral)...)
		}
	}
	return channels
}
