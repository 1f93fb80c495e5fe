package e2e_test

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
)

const (
	oldLookupToken = "0123456789abcdef-old"
	newLookupToken = "0123456789abcdef-new"
)

// startWithToken starts a peer that accepts newLookupToken, also as the admin token. It returns the token's file.
func startWithToken(t *testing.T, w *world) (*supervisor.Peer, string) {
	t.Helper()
	file := filepath.Join(w.dir, "token")
	must(t, os.WriteFile(file, []byte(newLookupToken), 0o600))
	p := w.NewCluster(supervisor.ClusterConfig{
		Path: binaries.lookupd, Dir: w.dir, Ports: ports(t, 1),
		Args: []string{"-lookup-token-file=" + file, "-admin-token-file=" + file},
	}).Peers[0]
	w.start(p)
	return p, file
}

// pollWithToken runs a go-nsq consumer that polls the peer every second until the test ends.
func pollWithToken(t *testing.T, p *supervisor.Peer, topic, token string) *lab.Consumer {
	t.Helper()
	consumer := newConsumer(t, lab.ConsumerConfig{
		Topic: topic, Channel: "c", PollInterval: time.Second, Configure: func(c *nsq.Config) { c.AuthSecret = token },
	})
	must(t, consumer.ConnectToNSQLookupd(p.HTTPAddress()))
	return consumer
}

// refuseConsumer has a consumer poll with an old token, and then gives it the new one.
func refuseConsumer(t *testing.T, w *world, all *incidents) {
	p, file := startWithToken(t, w)
	peers, gauge := []*supervisor.Peer{p}, `lookupd_refused_clients{kind="consumer"} %d`
	before := all.scrape(t, peers, fmt.Sprintf(gauge, 0))
	consumer := pollWithToken(t, p, "orders", oldLookupToken)
	all.add("ClientsRefused", incident{before: before, after: all.scrape(t, peers, fmt.Sprintf(gauge, 1))})
	for command, want := range map[string]string{
		"check": "keeps refusing 1 consumer of orders", "clients": "refused: wrong token",
	} {
		if printed, _ := lookupctl(t, nil, "-a", p.HTTPAddress(), "--token-file", file, command); !strings.Contains(
			printed, want) {
			t.Errorf("lookupctl %s: no %q in %s", command, want, printed)
		}
	}
	consumer.Close()
	pollWithToken(t, p, "orders", newLookupToken)
	all.scrape(t, peers, fmt.Sprintf(gauge, 0))
}

// lookUpAs looks up a topic, which need not exist, with a User-Agent. It retries NO_QUORUM.
func lookUpAs(t testing.TB, p *supervisor.Peer, topic, userAgent string) {
	t.Helper()
	request, err := http.NewRequest(http.MethodGet, p.URL("/lookup?topic="+url.QueryEscape(topic)), nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("User-Agent", userAgent)
	request.Close = true
	err = retryNoQuorum(within(t, patience), func() error {
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if response.Header.Get("X-Lookupd-Error") == "NO_QUORUM" {
			return errNoQuorum
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestPageShowsARefusedConsumer(t *testing.T) {
	t.Parallel()
	inBrowser(t, func(t *testing.T, b *tab) {
		p, _ := startWithToken(t, newWorld(t))
		fakeNSQD(t, p.TCPAddress(), "n1.example").mustCall(t, "REGISTER orders c\n")
		pollWithToken(t, p, "orders", oldLookupToken)
		pollWithToken(t, p, "ordres", newLookupToken)
		b.wantNoErrors("401")
		b.open(p.URL("/ui/"))
		b.sees("lookupd keeps refusing 1 consumer.")
		if text := js[string](b, "document.body.innerText"); strings.Contains(text, "Consumers find their nsqds") ||
			strings.Contains(text, "orders") {
			t.Errorf("without a token, the page says: %s", text)
		}
		b.click(".answer a", "refusing")
		b.sees("Only admins see who uses lookupd.")
		b.click("button", "Sign in")
		b.do(chromedp.SendKeys("#dialog input", newLookupToken))
		b.click("#dialog .primary", "Sign in")
		b.sees("refused: wrong token")
		for _, view := range [][2]string{
			{"", "1 consumer of orders"}, {"topics/orders", "refused: wrong token"}, {"clients", "unknown topic"},
		} {
			b.open(p.URL("/ui/#/" + view[0]))
			b.sees(view[1])
			b.shot("refused-" + view[0])
			b.wantAccessible("refused " + view[0])
		}
		hash := sha256.Sum256([]byte(newLookupToken))
		b.waitFor(hasText(hex.EncodeToString(hash[:2])))
		if rows := js[int](b, `document.querySelectorAll("table.clients tbody tr").length`); rows != 2 {
			t.Errorf("the page lists itself: %s", js[string](b, "document.body.innerText"))
		}
		b.wantNoErrors()
	})
}

func TestCutoverListsConsumersThatHaveNotMoved(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	_, oldTCP, oldHTTP := w.nsqlookupd("old")
	p := w.cluster(1).Peers[0]
	d := w.nsqd("nsqd", oldTCP, p.TCPAddress())
	for topic, lookupd := range map[string]string{"moved": p.HTTPAddress(), "forgotten": oldHTTP} {
		d.publish(t, topic, "first")
		eventually(t, func(ctx context.Context) error {
			body, err := get(ctx, lookupd, "/lookup?topic="+topic)
			if err == nil && !strings.Contains(body, "tcp_port") {
				err = fmt.Errorf("no nsqd in %s", body)
			}
			return err
		})
		must(t, newInbox(t, topic).ConnectToNSQLookupd(lookupd))
	}
	w.mustShell(fmt.Sprintf("lookupctl migrate plan --from %s --to %s", oldHTTP, p.HTTPAddress()))
	eventually(t, func(context.Context) error {
		if lines := consumersOf(t, d); len(lines) != 4 {
			return fmt.Errorf("the nsqd has %q", lines)
		}
		return nil
	})
	out, err := w.shell(within(t, patience), "lookupctl migrate cutover")
	if err == nil || !strings.Contains(out, "  forgotten/") || strings.Contains(out, "  moved/") {
		t.Errorf("got %v: %s", err, out)
	}
	if list := mustGet(t, d.url("/config/nsqlookupd_tcp_addresses")); !strings.Contains(list, oldTCP) {
		t.Errorf("the nsqd has only %s", list)
	}
}

func TestWhyNamesARefusedConsumerAndAMisspelledTopic(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	p, file := startWithToken(t, w)
	d := w.nsqd("nsqd", p.TCPAddress())
	d.publish(t, "orders", "x")
	d.publish(t, "payments", "x")
	pollWithToken(t, p, "ordres", newLookupToken)
	pollWithToken(t, p, "payments", oldLookupToken)
	for topic, want := range map[string]string{
		"orders":   `while 127.0.0.1 (Go-http-client/1.1) keeps looking up "ordres", which does not exist`,
		"payments": "lookupd refuses lookups of topic payments from 127.0.0.1 (Go-http-client/1.1): wrong token",
	} {
		eventually(t, func(context.Context) error {
			printed, _ := lookupctl(t, nil, "-a", p.HTTPAddress(), "--token-file", file, "why", "--interval=1s", topic)
			if before, _, found := strings.Cut(printed, want); !found || strings.Contains(before, "->") {
				return fmt.Errorf("%q is not the first finding: %s", want, printed)
			}
			return nil
		})
	}
}

func TestWhyShowsWhatNoNSQDHasSeen(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	p := w.cluster(1).Peers[0]
	d := w.nsqd("nsqd", p.TCPAddress())
	for _, topic := range []string{"orders", "Orders", "payments"} {
		d.publish(t, topic, "x")
	}
	pollWithToken(t, p, "orders", "")
	pollWithToken(t, p, "ordres", "")
	ctl := "lookupctl -y -a " + p.HTTPAddress()
	w.mustShell(ctl + " nsqd address '*' outside 127.0.0.2")
	for topic, wants := range map[string][]string{
		"orders":   {`"ordres", which resembles orders, by 127.0.0.1`, "Orders instead of orders"},
		"payments": {"lookupctl why --network outside", "a consumer from them: 127.0.0.1 (monitor) found payments"},
	} {
		eventually(t, func(context.Context) error {
			lookUpAs(t, p, "payments", "monitor")
			printed := w.mustShell(ctl + " why -o wide --interval=1s " + topic)
			for _, want := range wants {
				if !strings.Contains(printed, want) {
					return fmt.Errorf("no %q in %s", want, printed)
				}
			}
			return nil
		})
	}
}
