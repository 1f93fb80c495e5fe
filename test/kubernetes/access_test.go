package kubernetes_test

import (
	"errors"
	"net/http"
	"testing"
)

// backups shows that lookupctl in a pod is an admin without any set-up.
func backups(t *testing.T, o operator, _ *traffic) {
	const lookupctl = "kubectl -n nsq exec lookupd-0 -- lookupctl "
	o.run(t, lookupctl+"channel create saved billing")
	o.follow(t, "Backups", 0)
	o.run(t, lookupctl+"--yes topic delete saved")
	o.follow(t, "Backups", 1)
	o.run(t, lookupctl+"lookup saved | grep billing")
}

// forwardedPort shows that a client needs the token, although its requests reach the peer from loopback.
func forwardedPort(t *testing.T, o operator, _ *traffic) {
	const forwarded = "127.0.0.1:4161"
	o.start(t, documented(t, "A forwarded port", 0))
	eventually(t, clientTimeout, func() error { return lookUp(lookupdClient, forwarded, ordersTopic) })

	const forbidden = statusError(http.StatusForbidden)
	if _, err := readResponse(lookupdClient.Get("http://" + forwarded + "/v1/snapshot")); !errors.Is(err, forbidden) {
		t.Errorf("a download of the registry returned %v, want %v", err, forbidden)
	}
	o.refused(t, "lookupctl snapshot save refused.snap", "requires admin access")

	o.follow(t, "A forwarded port", 1)
}
