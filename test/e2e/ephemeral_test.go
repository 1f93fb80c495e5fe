package e2e_test

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
)

func TestDeletedEphemeralTopicKeepsItsDurableChannels(t *testing.T) {
	t.Parallel()
	const topic = "e#ephemeral"
	w := newWorld(t)
	c := w.cluster(3)
	o, n := operator{t, w, follower(t, c)}, w.nsqd("nsqd", c.TCPAddresses()...)
	query := "?topic=" + url.QueryEscape(topic)
	deleteOnNSQD := func(path string) {
		mustPost(t, n.url(path))
		eventually(t, func(ctx context.Context) error {
			status, body, err := o.p.Get(ctx, "/lookup"+query)
			if err == nil && status != http.StatusNotFound {
				err = fmt.Errorf("the lookup has status %d: %s", status, body)
			}
			return err
		})
	}
	mustPost(t, n.url("/topic/create"+query))
	for _, channel := range []string{"a", "b", "c"} {
		mustPost(t, n.url("/channel/create"+query+"&channel="+channel))
	}
	for _, p := range c.Peers {
		waitChannel(t, p, url.PathEscape(topic), "c")
	}

	deleteOnNSQD("/topic/delete" + query)
	for _, path := range []string{"/topics", "/v1/topics", "/nodes"} {
		if body := mustGet(t, o.p.URL(path)); strings.Contains(body, topic) {
			t.Errorf("%s lists the deleted topic: %s", path, body)
		}
	}
	if counts := mustStatus(t, o.p).Counts; counts.Topics+counts.Channels > 0 {
		t.Errorf("the status counts %+v", counts)
	}
	if history := mustGet(t, o.p.URL("/v1/history")); !strings.Contains(history, "topic_withdrawn") {
		t.Errorf("the history lacks the deletion: %s", history)
	}
	o.run("-y channel delete '" + topic + "' a")
	sameState(t, c)
	mustRequest(t, http.MethodPost, n.url("/pub"+query), "message")
	n.waitTopic(t, topic, false, depths{"b": 1, "c": 1})
	o.awaitLookup(topic, 1, "b", "c")

	deleteOnNSQD("/topic/delete" + query)
	o.run("-y topic delete --everywhere '" + topic + "'")
	if body := mustGet(t, o.p.URL("/channels"+query)); !strings.Contains(body, "[]") {
		t.Errorf("the topic still has channels: %s", body)
	}
}
