package datadir

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/raftlog"
)

const identityFile = "node.json"

// ErrBadNodeName: a peer's name must be 1 to 64 letters, digits, dots,
// underscores and dashes.
var ErrBadNodeName = errors.New("invalid peer name")

var nodeID = regexp.MustCompile(`^[a-zA-Z0-9._-]{1,64}-[0-9a-f]{8}$`)

// Identity is the peer's, for as long as its data directory exists. It is written
// before the first raft byte and at each start.
type Identity struct {
	ClusterID string          `json:"cluster_id"` // "" until the peer belongs to a cluster
	NodeID    registry.NodeID `json:"node_id"`
	// Epoch rises with each start; 0 means that raft has never run here. See NextEpoch.
	Epoch uint64 `json:"epoch"`
	// LastTerm and LastIndex are the log's last entry as it was at the latest
	// start. A log that is behind them is an old copy.
	LastTerm  uint64 `json:"last_term"`
	LastIndex uint64 `json:"last_index"`
	// Founders are the first configuration, if this peer bootstraps the cluster. They
	// are stored with ClusterID, so that a start after a crash can complete it.
	Founders []registry.NodeID `json:"founders,omitempty"`
	// Agreed is the peer whose cluster this one waits for while it has none. It is stored
	// before that peer hears of it: after a restart, too, this one may take part in no other.
	Agreed registry.NodeID `json:"agreed,omitempty"`

	// Releases up to 0.6.0 drop these fields at their start.

	// KeepsLineage is true if the latest start was of a release that compares lineages.
	KeepsLineage bool `json:"keeps_lineage,omitempty"`
	// Recovery is zero unless a recovery has given the peer its cluster.
	Recovery Recovery `json:"recovery,omitzero"`
}

// Recovery says when a peer was recovered.
type Recovery struct {
	At    int64  `json:"at"`    // At is in Unix milliseconds.
	Epoch uint64 `json:"epoch"` // Epoch is the last start before the recovery.
}

// ValidNodeID reports whether NewIdentity can have made id.
func ValidNodeID(id registry.NodeID) bool { return nodeID.MatchString(string(id)) }

// NewIdentity makes an identity for a new peer. Its node id is the name and eight
// random hexadecimal digits, so that no other peer ever had it.
func NewIdentity(name string) (Identity, error) {
	var suffix [4]byte
	rand.Read(suffix[:]) // never fails
	id := Identity{NodeID: registry.NodeID(fmt.Sprintf("%s-%x", name, suffix))}
	if !ValidNodeID(id.NodeID) {
		return Identity{}, fmt.Errorf("%w %q: 1 to 64 of a-z, A-Z, 0-9, '.', '_' and '-'", ErrBadNodeName, name)
	}
	return id, nil
}

// Used reports whether a peer has run with the data directory at path.
func Used(path string) bool {
	_, err := os.Stat(filepath.Join(path, identityFile))
	return err == nil
}

// LoadIdentity reads the identity; found is false if there is none yet. It fails with
// store.ErrNewerFormat, OldLayoutError or ErrDamaged.
func (d *Dir) LoadIdentity() (id Identity, found bool, err error) {
	err = d.load(identityFile, &id)
	missing := errors.Is(err, fs.ErrNotExist)
	switch {
	case (missing || errors.Is(err, store.ErrDamaged)) && d.hasOldLayout():
		return Identity{}, false, fmt.Errorf("%s: %w", d.path, store.OldLayoutError{})
	case missing:
		return Identity{}, false, nil
	case err == nil && !ValidNodeID(id.NodeID):
		err = fmt.Errorf("%s: %w: peer ID %q is not valid", d.named(identityFile), store.ErrDamaged, id.NodeID)
	}
	if err != nil {
		return Identity{}, false, err
	}
	return id, true, nil
}

// hasOldLayout reports whether the raft log has a second file, as only builds of
// store.OldLayoutError made it.
func (d *Dir) hasOldLayout() bool { return exists(d.Path(raftDir, "raft.journal")) }

// SaveIdentity replaces the identity.
func (d *Dir) SaveIdentity(id Identity) error {
	d.identityMu.Lock()
	defer d.identityMu.Unlock()
	d.identity = nil // After an error, the file may have either identity.
	if err := d.save(identityFile, id); err != nil {
		return err
	}
	d.identity = &id
	return nil
}

// NextEpoch begins a start of the peer: it raises the epoch and stores it with the
// log's last entry, in the log first. If an older copy replaces the log or the identity
// later, the next start finds it. Verify must have succeeded before.
//
// The epoch is the time in Unix milliseconds, so that a peer that returns from a disk snapshot does not use one again.
// Until one start of this release has got this far, it only adds 1. 0.6.0 refuses a log that is further ahead of the
// identity, so a crash between the two writes would keep a failed upgrade from being rolled back.
func (d *Dir) NextEpoch(id Identity, log *raftlog.Log) (Identity, error) {
	term, index, err := log.LastTermIndex()
	if err != nil {
		return Identity{}, err
	}
	if term > id.LastTerm || term == id.LastTerm && index > id.LastIndex {
		id.LastTerm, id.LastIndex = term, index
	}
	previous := id.Epoch
	id.Epoch++
	if now := time.Now().UnixMilli(); id.KeepsLineage && now > 0 {
		id.Epoch = max(id.Epoch, uint64(now))
	}
	id.KeepsLineage = true
	if err := log.SetOwner(id.NodeID, previous, id.Epoch); err != nil {
		return Identity{}, err
	}
	return id, d.SaveIdentity(id)
}

const recordFormat = 1

// record is a file in JSON whose damage is found.
type record struct {
	Format   int             `json:"format"`
	Checksum string          `json:"checksum"` // of Data
	Data     json.RawMessage `json:"data"`
}

// save replaces the file by data. It does not touch the disk if the file has it already.
func (d *Dir) save(name string, data any) error {
	content, err := json.Marshal(data)
	if err != nil {
		return err
	}
	content, err = json.Marshal(record{recordFormat, raftlog.Checksum(content), content})
	if err != nil {
		return err
	}
	content = append(content, '\n')
	if old, err := d.readFile(name); err == nil && bytes.Equal(old, content) {
		return nil
	}
	if err := d.writeFile(name, content); err != nil {
		return fmt.Errorf("save %s: %w", name, err)
	}
	return nil
}

// load reads into data what save wrote. It fails with store.ErrNewerFormat, ErrDamaged
// or what the file system says.
func (d *Dir) load(name string, data any) error {
	content, err := d.readFile(name)
	if err != nil {
		return dirError(d.named(name), err)
	}
	// A newer format may have other fields.
	var version struct{ Format int }
	if err := json.Unmarshal(content, &version); err == nil && version.Format > recordFormat {
		return fmt.Errorf("%s: %w: it has format %d, but this version reads only formats up to %d",
			d.named(name), store.ErrNewerFormat, version.Format, recordFormat)
	}
	var r record
	if err := json.Unmarshal(content, &r); err != nil {
		return fmt.Errorf("%s: %w: %w", d.named(name), store.ErrDamaged, err)
	}
	if sum := raftlog.Checksum(r.Data); r.Format != recordFormat || r.Checksum != sum {
		return fmt.Errorf("%s: %w: checksum %q, expected %q", d.named(name), store.ErrDamaged, r.Checksum, sum)
	}
	if err := json.Unmarshal(r.Data, data); err != nil {
		return fmt.Errorf("%s: %w: %w", d.named(name), store.ErrDamaged, err)
	}
	return nil
}

const addressesFile = "peers.json"

// PeerAddress is where a peer was last seen, as host:port. With it a peer that restarts
// finds the others without gossip. It is only a hint: the handshake shows who a peer
// is, and raft's configuration who votes.
type PeerAddress struct {
	Peer   string `json:"peer"`
	Gossip string `json:"gossip"`
	// Epoch is the latest start that was seen. The handshake refuses a peer with a
	// lower one: it runs on an old copy of its data directory.
	Epoch uint64 `json:"epoch,omitempty"`
	// ActiveAt is the address that the peer advertised when it last took part in Raft, or "" if that is unknown.
	ActiveAt string `json:"active_at,omitempty"`
}

// LoadAddresses returns the addresses, never nil. If the file is damaged it returns
// none: the caller should log the error and continue.
func (d *Dir) LoadAddresses() (map[registry.NodeID]PeerAddress, error) {
	var peers map[registry.NodeID]PeerAddress
	err := d.load(addressesFile, &peers)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err != nil || peers == nil {
		peers = map[registry.NodeID]PeerAddress{}
	}
	return peers, err
}

// SaveAddresses replaces the addresses.
func (d *Dir) SaveAddresses(peers map[registry.NodeID]PeerAddress) error {
	return d.save(addressesFile, peers)
}
