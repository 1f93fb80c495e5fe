package lab

import (
	"encoding/json"
	"fmt"
	"strings"

	v1 "github.com/lookupd/lookupd/internal/v1"
)

// IdentifyAsNSQD is conn.Identify with the JSON that nsqd writes. If the version begins with a digit, a peer treats
// the client as an nsqd without verifying it.
func IdentifyAsNSQD(conn *v1.Conn, host, hostname, version string, tcpPort, httpPort int) error {
	body, err := json.Marshal(map[string]any{
		"broadcast_address": host, "hostname": hostname, "version": version, "tcp_port": tcpPort, "http_port": httpPort,
	})
	if err != nil {
		return err
	}
	response, err := conn.Call("  V1" + v1.Identify(string(body)))
	if err == nil && !strings.HasPrefix(response, "{") {
		err = fmt.Errorf("IDENTIFY: response %.100q", response)
	}
	return err
}
