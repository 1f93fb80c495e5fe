package target

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
)

// NSQLookupd starts so many nsqlookupds that know nothing of each other. They
// do not write a line for each request and registration, as they do by default.
func (f *Fleet) NSQLookupd(ctx context.Context, name string, daemons int) (*Target, error) {
	return f.NSQLookupdOn(ctx, name, make([]*lab.Host, daemons))
}

// NSQLookupdOn starts an nsqlookupd on each host. A nil host stands for loopback.
func (f *Fleet) NSQLookupdOn(ctx context.Context, name string, hosts []*lab.Host) (*Target, error) {
	dir, err := f.place(name)
	if err != nil {
		return nil, err
	}
	t := &Target{Name: name}
	for i, h := range hosts {
		l, err := lab.NewNSQLookupd(f.group, lab.NSQLookupdConfig{
			Name: fmt.Sprint(name, i), Path: f.binaries.NSQLookupd, Dir: dir, Host: h,
			Args: []string{"-log-level=warn"},
		})
		if err != nil {
			return nil, err
		}
		t.Nodes = append(t.Nodes, &Node{Process: l.Process, V1: l.TCPAddress, HTTP: l.HTTPAddress, Host: h})
	}
	return t, t.start(ctx)
}

// NSQD starts an nsqd with so many topics, which declares them to the target.
func (f *Fleet) NSQD(ctx context.Context, t *Target, topics, channels int) (*Node, error) {
	dir, err := f.place("nsqd of " + t.Name)
	if err != nil {
		return nil, err
	}
	cfg := supervisor.NSQDConfig{Name: "nsqd", Path: f.binaries.NSQD, Dir: dir, Lookupds: t.V1()}
	d, err := lab.NewNSQD(f.group, cfg)
	if err != nil {
		return nil, err
	}
	if err := WriteNSQDMetadata(d.Data, Topics("t", topics, channels)); err != nil {
		return nil, err
	}
	n := &Node{Process: d.Process, HTTP: supervisor.Address(d.Ports.HTTP)}
	return n, errors.Join(n.Start(), n.WaitReady(ctx))
}

// Topics returns the topics prefix0, prefix1 and so on, each with the channels c0, c1 and so on.
func Topics(prefix string, topics, channels int) map[string][]string {
	var names []string
	for i := range channels {
		names = append(names, fmt.Sprint("c", i))
	}
	all := map[string][]string{}
	for i := range topics {
		all[fmt.Sprint(prefix, i)] = names
	}
	return all
}

// WriteNSQDMetadata makes the nsqd with the data directory dir start with the given channels by topic.
func WriteNSQDMetadata(dir string, topics map[string][]string) error {
	type channel struct {
		Name string `json:"name"`
	}
	type topic struct {
		Name     string    `json:"name"`
		Channels []channel `json:"channels"`
	}
	stored := struct { // as nsqd finds it after a restart
		Version string  `json:"version"`
		Topics  []topic `json:"topics"`
	}{Version: "1.3.0"}
	for name, channels := range topics {
		t := topic{Name: name}
		for _, c := range channels {
			t.Channels = append(t.Channels, channel{Name: c})
		}
		stored.Topics = append(stored.Topics, t)
	}
	metadata, err := json.Marshal(stored)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "nsqd.dat"), metadata, 0o600)
}

// Etcd starts an etcd cluster of three members, with etcd's defaults.
func (f *Fleet) Etcd(ctx context.Context, name string) (*Target, error) {
	const members = 3
	dir, err := f.place(name)
	if err != nil {
		return nil, err
	}
	ports, err := testutil.FreePorts(2 * members)
	if err != nil {
		return nil, err
	}
	url := func(i int) string { return "http://" + supervisor.Address(ports[i]) }
	var all []string
	for i := range members {
		all = append(all, fmt.Sprintf("m%d=%s", i, url(2*i+1)))
	}
	t := &Target{Name: name}
	for i := range members {
		client, peer := url(2*i), url(2*i+1)
		n := &Node{Etcd: client, Data: filepath.Join(dir, fmt.Sprint("m", i))}
		n.Process = f.group.NewProcess(supervisor.Spec{
			Name: fmt.Sprint(name, i), Path: f.binaries.Etcd, Log: filepath.Join(dir, fmt.Sprint(i, ".log")),
			Args: []string{
				"--name", fmt.Sprint("m", i), "--data-dir", n.Data, "--log-level", "warn",
				"--listen-client-urls", client, "--advertise-client-urls", client,
				"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", strings.Join(all, ","),
			},
			Ready: func(ctx context.Context) error { return supervisor.WantOK(ctx, client+"/health") },
		})
		t.Nodes = append(t.Nodes, n)
	}
	t.leader = t.etcdLeader
	return t, t.start(ctx)
}

func (t *Target) etcdLeader(ctx context.Context) (*Node, error) {
	client, err := clientv3.New(clientv3.Config{Endpoints: t.Etcd(), DialTimeout: 5 * time.Second, Logger: zap.NewNop()})
	if err != nil {
		return nil, err
	}
	defer client.Close()
	for _, n := range t.Nodes {
		status, err := client.Status(ctx, n.Etcd)
		if err != nil {
			return nil, err
		}
		if status.Leader == status.Header.MemberId {
			return n, nil
		}
	}
	return nil, supervisor.ErrNoLeader
}
