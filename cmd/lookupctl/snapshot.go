package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

const namedChanges = 20 // that a plan shows

// saveSnapshot verifies what it saves: FILE is the whole snapshot or is not
// touched.
func (o *options) saveSnapshot(ctx context.Context, args []string) error {
	path := args[0]
	if path == "-" {
		_, err := o.fetchSnapshot(ctx, o.out)
		return err
	}
	var info fsm.SnapshotInfo
	err := o.saveFile(ctx, path, func(w io.Writer) (err error) {
		info, err = o.fetchSnapshot(ctx, w)
		return err
	})
	if err != nil {
		return err
	}
	if info.Format > fsm.NewestFormat {
		fmt.Fprintf(o.err, "Saved %s and verified its checksum. To inspect or restore it, use lookupctl %s or newer.\n",
			path, info.Release)
	} else {
		fmt.Fprintf(o.err, "Saved index %d of cluster %s to %s, %d bytes. Verified.\n",
			info.Index, info.ClusterID, path, info.Size)
	}
	if file, err := os.Stat(path); err != nil || !file.Mode().IsRegular() {
		return nil // what becomes of it behind a pipe is not known
	}
	if _, err := o.send(ctx, http.MethodPost, "/v1/snapshot/saved", nil, nil); err != nil {
		fmt.Fprintf(o.err, "The metric lookupd_backup_timestamp_seconds does not count this backup: %v\n", err)
	}
	return nil
}

// fetchSnapshot writes a snapshot to w, from the first address that has one,
// and verifies what it wrote. What has begun is not begun again elsewhere: w has
// a part of it.
func (o *options) fetchSnapshot(ctx context.Context, w io.Writer) (info fsm.SnapshotInfo, err error) {
	_, err = o.download(ctx, "/v1/snapshot", w, func(snapshot io.Reader) (err error) {
		info, err = fsm.Inspect(snapshot)
		if errors.Is(err, store.ErrNewerFormat) && !errors.Is(err, fsm.ErrBadSnapshot) {
			return nil
		}
		return err
	})
	return info, err
}

// names is what a snapshot restores: topics with their channels, sorted.
type names map[string][]string

// contents is what can be told of a snapshot.
type contents struct {
	info    fsm.SnapshotInfo
	counts  registry.Counts
	names   names
	offered map[registry.Name]bool // by a producer that was connected
	// addresses are where clients in some networks reach the nsqds.
	addresses []registry.NetworkAddress
	drained   []registry.ProducerID
}

// readSnapshot reads all of a snapshot, verifies it, and refuses names that no
// registry can hold.
func readSnapshot(r io.Reader) (c contents, err error) {
	dir, err := os.MkdirTemp("", "lookupctl-")
	if err != nil {
		return c, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	err = fsm.ReadSnapshot(r, dir, func(info fsm.SnapshotInfo, v *store.View) error {
		c = contents{info: info, counts: v.Counts(), names: names{}, offered: map[registry.Name]bool{}, addresses: v.Addresses(), drained: v.Drained()}
		for _, topic := range v.Topics() {
			c.names[topic] = v.Channels(topic)
			for _, channel := range append([]string{""}, c.names[topic]...) {
				if name := cmp.Or(channel, topic); !registry.ValidName(name) {
					return fmt.Errorf("%w: it contains the invalid name %.80q", fsm.ErrBadSnapshot, name)
				}
				if v.IsOffered(topic, channel) {
					c.offered[registry.Name{Topic: topic, Channel: channel}] = true
				}
			}
		}
		return nil
	})
	return c, err
}

func readSnapshotFile(path string) (contents, error) {
	file, err := os.Open(path)
	if err != nil {
		return contents{}, err
	}
	defer file.Close()
	c, err := readSnapshot(file)
	if err != nil {
		return c, fmt.Errorf("%s: %w", path, err)
	}
	return c, nil
}

func (o *options) newInspect(use string) *cobra.Command {
	var old string
	cmd := o.command(use, "Verify a snapshot and show what is in it, without a peer", func(_ context.Context, args []string) error {
		return o.inspect(args[0], old)
	})
	cmd.Hidden = cmd.Name() == "status" // etcd's word
	cmd.Flags().StringVar(&old, "diff", "", "also show what was created and deleted since this older snapshot")
	return cmd
}

func (o *options) inspect(path, old string) error {
	c, err := readSnapshotFile(path)
	if err != nil {
		return err
	}
	document := map[string]any{
		"sound": true, "format": 1, "cluster_id": c.info.ClusterID, "index": c.info.Index, "term": c.info.Term,
		"state_hash": fmt.Sprintf("%016x", c.info.Hash), "size": c.info.Size, "counts": c.counts,
	}
	changes := []change{} // null in no document
	if old != "" {
		before, err := readSnapshotFile(old)
		if err != nil {
			return err
		}
		changes = append(changes, difference(before.names, c.names, true)...)
		created := len(lacking(before.names, c.names))
		document["created"], document["deleted"] = changes[:created], changes[created:]
	}
	o.sentence("Sound.")
	l := listing{columns: []string{"WHAT", "VALUE"}}
	l.add("cluster", c.info.ClusterID)
	l.add("index", c.info.Index)
	l.add("term", c.info.Term)
	l.add("state hash", document["state_hash"])
	l.add("bytes", c.info.Size)
	l.add("topics", c.counts.Topics)
	l.add("channels", c.counts.Channels)
	l.add("producers", c.counts.Producers)
	l.add("sessions", c.counts.Sessions)
	if err := o.print(document, l); err != nil || old == "" || o.output == formatJSON {
		return err
	}
	o.printChanges(changes)
	return nil
}

func (o *options) newRestore() *cobra.Command {
	var replace bool
	cmd := o.change("restore FILE", "Create the topics and channels of a snapshot in a running cluster", func(ctx context.Context, args []string) error {
		return o.restore(ctx, args[0], replace)
	})
	cmd.Long = "Creates the topics, channels and addresses of nsqds of a snapshot that the cluster lacks. Producers, sessions, drains and tombstones are not\n" +
		"restored; nsqds register again within 30 seconds. Ephemeral names are not restored either. A damaged file is\n" +
		"refused before anything changes. What connected nsqds offer is deleted only with --force: it stays deleted until\n" +
		"they reconnect."
	cmd.Flags().BoolVar(&replace, "replace", false, "also delete topics and channels that are not in the file")
	cmd.Flags().BoolVar(&o.force, "force", false, "with --replace, also delete what connected nsqds offer")
	return cmd
}

func (o *options) restore(ctx context.Context, path string, replace bool) error {
	if o.force && !replace {
		return usageError{errors.New("--force is of use only with --replace")}
	}
	wanted, err := readSnapshotFile(path)
	if err != nil {
		return err
	}
	present, err := o.presentContents(ctx)
	if err != nil {
		return err
	}
	if wanted.info.ClusterID != present.info.ClusterID {
		fmt.Fprintf(o.err, "Note: the snapshot is from cluster %s, this cluster is %s. Only topics, channels and addresses of nsqds are restored.\n",
			wanted.info.ClusterID, present.info.ClusterID)
	}
	for _, nsqd := range wanted.drained {
		if !slices.Contains(present.drained, nsqd) {
			fmt.Fprintf(o.err, "Not restored: %s was drained. If it still is to go, run 'lookupctl nsqd drain %s' once it is connected.\n", nsqd, nsqd)
		}
	}
	changes := difference(present.names, wanted.names.lasting(), replace)
	if !o.force {
		all := len(changes)
		changes = slices.DeleteFunc(changes, func(c change) bool {
			return c.gone && present.offered[registry.Name{Topic: c.Topic, Channel: c.Channel}]
		})
		if spared := all - len(changes); spared > 0 {
			fmt.Fprintf(o.err, "Kept: %s not in the file, because connected nsqds offer them. --force deletes them too.\n", plural(spared, "name"))
		}
	}
	for _, a := range wanted.addresses {
		if !slices.ContainsFunc(present.addresses, func(b registry.NetworkAddress) bool { return a.NSQD == b.NSQD && a.Network == b.Network }) {
			changes = append(changes, change{address: &a})
		}
	}
	if o.dryRun || !o.yes || len(changes) == 0 {
		o.printChanges(changes)
	}
	if o.dryRun || len(changes) == 0 {
		return nil
	}
	if err := o.confirmedIn(ctx, fmt.Sprintf("Make %s?", plural(len(changes), "change"))); err != nil {
		return err
	}
	// Deletions go first: the registry may be full.
	slices.SortStableFunc(changes, func(a, b change) int { return cmp.Compare(given(b.gone), given(a.gone)) })
	done, err := o.importChanges(ctx, changes)
	if err != nil {
		return fmt.Errorf("applied %d of %d changes; run the command again to apply the rest: %w", done, len(changes), err)
	}
	fmt.Fprintf(o.out, "Restored: %s made.\n", plural(done, "change"))
	return nil
}

// presentContents is the cluster's state, as it would be saved now.
func (o *options) presentContents(ctx context.Context) (c contents, err error) {
	reader, writer := io.Pipe()
	go func() {
		_, err := o.fetchSnapshot(ctx, writer)
		_ = writer.CloseWithError(err) // never fails
	}()
	defer func() { err = errors.Join(err, reader.Close()) }()
	if c, err = readSnapshot(reader); err != nil {
		return c, fmt.Errorf("cannot read the present state of the cluster: %w", err)
	}
	return c, nil
}

// lasting leaves out what goes with its last producer.
func (n names) lasting() names {
	kept := names{}
	for topic, channels := range n {
		if !registry.IsEphemeral(topic) {
			kept[topic] = slices.DeleteFunc(slices.Clone(channels), registry.IsEphemeral)
		}
	}
	return kept
}

// change is a topic, or a channel of it, that is to be created or deleted, or an address that is to be set.
type change struct {
	Topic   string `json:"topic"`
	Channel string `json:"channel,omitempty"`
	gone    bool
	address *registry.NetworkAddress
}

func (c change) String() string {
	if c.address != nil {
		return fmt.Sprintf("+ address of %s in %s", c.address.NSQD, c.address.Network)
	}
	text := "+ " + c.Topic
	if c.gone {
		text = "- " + c.Topic
	}
	if c.Channel != "" {
		text += " / " + c.Channel
	}
	return text
}

// difference is what makes one set of names another: what is to be created,
// then, if wanted, what is to be deleted. Ephemeral names are never deleted.
func difference(from, to names, deletions bool) (changes []change) {
	changes = lacking(from, to)
	if deletions {
		for _, c := range lacking(to, from.lasting()) {
			if _, stays := to[c.Topic]; stays || c.Channel == "" { // a topic takes its channels with it
				c.gone = true
				changes = append(changes, c)
			}
		}
	}
	return changes
}

// lacking returns the names of all that some lack.
func lacking(some, all names) (changes []change) {
	for _, topic := range slices.Sorted(maps.Keys(all)) {
		channels, there := some[topic]
		if !there {
			changes = append(changes, change{Topic: topic})
		}
		for _, channel := range all[topic] {
			if !slices.Contains(channels, channel) {
				changes = append(changes, change{Topic: topic, Channel: channel})
			}
		}
	}
	return changes
}

func (o *options) printChanges(changes []change) {
	if len(changes) == 0 {
		fmt.Fprintln(o.out, "Nothing differs.")
	}
	for i, c := range changes {
		if i == namedChanges && o.output == formatTable {
			fmt.Fprintf(o.out, "and %d more; -o wide shows all\n", len(changes)-i)
			return
		}
		fmt.Fprintln(o.out, c)
	}
}

// importChanges sends the changes, as many at once as a peer takes, and returns
// how many are made. A peer takes cluster.MaxProposalCommands, which are far less
// than the 64 KiB of a body: names have at most 64 bytes. It creates nothing in the
// request that deletes: a peer looks for room before it makes the changes.
func (o *options) importChanges(ctx context.Context, changes []change) (done int, err error) {
	defer fmt.Fprint(o.progress(), clearLine)
	for done < len(changes) {
		fmt.Fprintf(o.progress(), clearLine+"Restored %d of %d", done, len(changes))
		if a := changes[done].address; a != nil {
			address := a.Host
			if a.TCPPort != 0 {
				address = net.JoinHostPort(a.Host, strconv.Itoa(a.TCPPort))
			}
			if err := o.sendAddress(ctx, string(a.NSQD), a.Network, address, a.HTTPPort); err != nil {
				return done, err
			}
			done++
			continue
		}
		const most = 2 // commands that a peer makes of one change
		var request httpapi.Import
		next := done
		for commands := 0; next < len(changes) && changes[next].address == nil && changes[next].gone == changes[done].gone && commands+most <= cluster.MaxProposalCommands; next++ {
			commands += addTo(&request, changes[next])
		}
		body, err := json.Marshal(request)
		if err != nil {
			return done, err
		}
		if _, err := o.send(ctx, http.MethodPost, "/v1/import", body, nil); err != nil {
			return done, err
		}
		done = next
	}
	return done, nil
}

// addTo returns how many commands a peer makes of the change: a channel that is to
// be created brings its topic once.
func addTo(r *httpapi.Import, c change) (commands int) {
	list := &r.Create
	if c.gone {
		list = &r.Delete
	}
	if last := len(*list) - 1; last < 0 || (*list)[last].Topic != c.Topic {
		*list = append(*list, httpapi.ImportTopic{Topic: c.Topic})
		if !c.gone || c.Channel == "" {
			commands++
		}
	}
	if c.Channel != "" {
		last := &(*list)[len(*list)-1]
		last.Channels = append(last.Channels, c.Channel)
		commands++
	}
	return commands
}
